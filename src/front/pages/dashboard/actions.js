// Administrative actions.

// Only the leader can transfer leadership, and a page sends actions only to the member that served it.
function showActions(members) {
  const leader = members.find(member => member.node == selfOf(shown)?.report.leader);
  const heirs = members.filter(member => member.state == "up" && member.report?.role == "follower");
  const there = leader && originOf(leader, leader.client_url);
  fill($("heir"), ...heirs.map(member => make("option", {value: member.id}, member.name)));
  $("move").disabled = $("heir").disabled = leader?.id != home || !heirs.length;
  fill($("moving"), ...!leader ? ["There is no leader."] : leader.id == home ? ["Writes pause for a few milliseconds."]
    : ["Only the leader can do this: ", make("a", there ? {href: `${there}/#actions`} : {}, `open the dashboard of ${leader.name}`), "."]);
  $("disarm").disabled = !shown.alarms;
  fill($("alarms"), shown.alarms ? "Remove the cause first, or the alarm is raised again." : "No active alarms.");
}

function action(id, work) {
  let busy = false;
  const tell = (look, text) => { $("outcome").className = look; fill($("outcome"), text); };
  $(id).onclick = async () => {
    if (busy) return;
    busy = true;
    tell("", "Working…");
    await work().then(text => tell("healthy", text), error => tell("unavailable", error.message));
    busy = false;
  };
}

action("move", async () => {
  const {value, text} = $("heir").selectedOptions[0];
  await call("v3/maintenance/transfer-leadership", {targetID: BigInt(`0x${value}`).toString()});
  return `${text} is now the leader.`;
});

action("disarm", async () => {
  const {alarms = []} = await call("v3/maintenance/alarm");
  for (const alarm of alarms) await call("v3/maintenance/alarm", {action: "DEACTIVATE", ...alarm});
  return "Alarms cleared.";
});

action("save", async () => {
  const parts = [];
  for await (const {blob = ""} of callStream("v3/maintenance/snapshot")) parts.push(new Blob([bytesOf(blob)]));
  const file = new Blob(parts), href = URL.createObjectURL(file);
  const download = `synod-${new Date().toISOString().slice(0, 19).replaceAll(":", "")}.db`;
  make("a", {href, download}).click();
  setTimeout(() => URL.revokeObjectURL(href), 6e4);
  return `Saved ${download}, ${size(file.size)}.`;
});
