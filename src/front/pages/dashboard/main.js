// Starts the page.

async function repeat(work) {
  for (;;) await Promise.all([work().catch(reportError), sleep(1e3)]);
}

sources.set("", {origins: ["."], failures: 0});
showHistory([]);
showConsul();
route();
repeat(survey);
repeat(async () => document.hidden || browse(true));
repeat(async () => document.hidden || refreshLoad());
