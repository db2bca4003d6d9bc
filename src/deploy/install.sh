#!/bin/sh
# The install script of a host's folder. synod init replaces this paragraph with the host's values.
name='m1'
unit=synod
files="client-ca.crt"
address=""
archive=""
valid_from=0
valid_until=0

# Run this as root on the host. It installs the files beside it, and starts the service. It can be repeated.
usage="usage: $0 [--force] [--keep-data] [--new-peer-url] [--new-member] [--by-apply]
          [--may-stop yes|no] [--keep-root-hash]
       $0 --stop
       $0 --check-restore [--data-bytes N] [--file-bytes N]
       $0 --restore FILE [--without NAME,...] [--force]
       $0 --retire MARK,... [--spare MARK,...]
  --force         restart a member that the quorum needs, or restore a running member
  --keep-data     this host's data is meant for $name, although it had another name or cluster token
  --new-peer-url  the cluster has the folder's peer URL, from synod member update
  --new-member    the cluster lacks this member, so refuse to start it with old data
  --by-apply      synod apply runs this script; refuse if the host's record has a newer description
  --may-stop      whether the member may be restarted, if synod apply has found that out
  --keep-root-hash
                  keep this host's hash of root's password, because the cluster refuses the folder's password;
                  new settings then count as a restart, even on a stopped member
  --stop          stop the service for a restore; it starts again only with an install, not with a reboot
  --check-restore check that a restore could begin here, and change nothing
  --data-bytes    the size of the restored data
  --file-bytes    the size of the snapshot, which will be copied beside this script
  --restore       restore a snapshot, move the old data aside, and do not start
  --without       leave these members out of the restored cluster
  --retire        for synod apply: stop the service and erase its secrets, if its token or archive key has such a hash
  --spare         leave a member whose peer URL has such a hash, and do not erase such an archive key
Exit codes: 0 success, 1 failure, 2 usage error, 3 the restart must wait, because the quorum needs the member,
4 the restart must wait, because the member does not say whether the quorum needs it."
set -eu
umask 077
PATH=$PATH:/usr/sbin:/sbin
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
wanted=$here/$unit.default
settings=/etc/default/$unit
dropin=/etc/systemd/system/$unit.service.d/synod-init.conf
pending=/etc/synod/.restart-$unit # exists until a needed restart has succeeded; holds the old settings, if any can return
swapping=/etc/synod/.restore      # exists while a restore replaces the data
record=/var/lib/synod-applied     # synod apply reads it without sudo
key=/etc/synod/archive.key
draft=/run/.$unit.draft
own='# Settings for this host only go below this line. The install script keeps them.'
data_bytes=0 file_bytes=0
changed='' force='' keep_data='' new_peer_url='' by_apply='' new_member='' check_only='' postponed='' stop='' snapshot='' without=''
may_stop='' keep_hash='' own_marks='' spared=''

# The terminal may be gone, which must not interrupt a change.
say() { printf '%s: %s\n' "$name" "$*" || true; }
fail() { say "$*" >&2 && exit 1; }
as_synod() { setpriv --reuid synod --regid synod --init-groups "$@"; }
has_systemd() { [ -d /run/systemd/system ]; }
# Descriptor 9 is this script's lock.
control() { timeout 300 systemctl "$@" 9>&-; }
property() { control show --property "$1" --value "$unit"; }
# A member is active once it has joined its cluster. Before that, it may already vote.
is_active() { has_systemd && [ "$(property ActiveState)" = active ]; }
main_pid() { if has_systemd; then property MainPID; else echo 0; fi; }
is_running() { [ "$(main_pid)" != 0 ]; }

# setting NAME FILE: the value without its quotes. The last line wins, as in systemd.
setting() {
    grep -sE "^[[:space:]]*$1[[:space:]]*=" "$2" | tail -n 1 |
        sed -E "s/^[^=]*=[[:space:]]*//; s/[[:space:]]*\$//; /^'.*'\$/ { s/^.|.\$//g; b; }; s/^\"(.*)\"\$/\\1/; s/\\\\(.)/\\1/g"
}
token() { setting ETCD_INITIAL_CLUSTER_TOKEN "$1"; }
identity() { setting ETCD_NAME "$1" && token "$1"; }
# The lines that need a restart. A member that has joined has the list of members in its log.
effective() { grep -svE '^(#|$|ETCD_(INITIAL_CLUSTER|SETTINGS_STAMP|EXPECT_ARCHIVER)=)' "$1" || true; }
differ() { [ "$(effective "$1")" != "$(effective "$2")" ]; }
is_listed() { case ,$2, in *,"$1",*) ;; *) return 1 ;; esac; }

# The variables of the operator's shell must not add a login, endpoints or flags.
without_variables() (
    for variable in $(env | sed -nE 's/^((ETCD|ETCDCTL|SYNOD)_[A-Z0-9_]*)=.*/\1/p'); do unset "$variable"; done
    "$@"
)

# replace SOURCE TARGET GROUP MODE
replace() {
    install -o 0 -g "$3" -m "$4" "$1" "$2.new" && sync "$2.new" && mv -f "$2.new" "$2" && sync "${2%/*}"
}

# put SOURCE TARGET GROUP MODE
put() {
    if ! cmp -s "$1" "$2"; then
        replace "$@"
        changed=yes
        say "installed $2"
    fi
    chown "0:$3" "$2"
    chmod "$4" "$2"
}

# --- Checks, which change nothing ---

check_host() {
    id synod >/dev/null 2>&1 || fail "there is no user synod; install Synod's package first"
    ! has_systemd || [ "$(property LoadState)" = loaded ] || fail "$unit.service is missing or masked; install Synod's package first"
    if [ -n "$address" ] && found=$(ip -o address show to "$address" 2>/dev/null) && [ -z "$found" ]; then
        fail "this folder is for the host with the address $address. If that is this host behind NAT, set listen-client-urls," \
            "listen-peer-urls and listen-metrics-urls to URLs with the host 0.0.0.0, under settings in cluster.yaml"
    fi
}

# systemd looks for a bare name in a fixed list of directories. The PATH of sudo can be another.
find_program() {
    program=$(! has_systemd || property ExecStart | sed -nE 's|^\{ path=((/[^;]*/)?synod) ;.*|\1|p')
    search=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
    [ -n "$program" ] || search=$PATH:$search
    program=$(PATH=$search && command -v "${program:-synod}") && [ -x "$program" ] || program=''
    [ -n "$program" ] || ! has_systemd || fail "the program of $unit.service is missing; install Synod's package first"
    program=${program:-synod}
}

# variables SETTINGS: those of the unit, and then those of its files, with SETTINGS as the script's own file.
variables() {
    ! has_systemd || property Environment | xargs -rn 1
    paths=$(! has_systemd || property EnvironmentFiles | sed 's/ (ignore_errors=[a-z]*)$//')
    printf '%s\n' "${paths:-$settings}" | while read -r path; do
        if [ "$path" = "$settings" ]; then grep -a '' "$1"; else grep -as '' "$path"; fi || true
    done
}
flag() { ! has_systemd || property ExecStart | sed -nE "s/.* --?$1[= ]([^ ;]+).*/\\1/p"; }

# Reads the member's variables. A configuration file overrides the unit's flags, which override the variables.
data_directory() {
    given=$(cat) config=$(flag config-file)
    [ -n "$config" ] || config=$(printf '%s\n' "$given" | setting ETCD_CONFIG_FILE -)
    found=$([ -z "$config" ] || sed -nE "s/^data-dir: *[\"']?([^\"'#]*[^\"'# \r]).*/\\1/p" "$config" || true)
    [ -n "$found" ] || found=$(flag data-dir)
    [ -n "$found" ] || found=$(printf '%s\n' "$given" | setting ETCD_DATA_DIR -)
    found=${found:-/var/lib/synod}
    printf '/%s' "${found#/}"
}
has_data() { [ -e "$1/identity" ] || [ -e "$1/member" ]; }
is_other_directory() { [ "$(readlink -m "$1")" != "$(readlink -m "$data")" ]; }

check_folder() {
    for file in $files "$unit.default"; do
        [ -s "$here/$file" ] || fail "$here/$file is missing; copy the whole folder"
    done
    now=$(date +%s)
    if [ "$now" -lt "$valid_from" ] || [ "$now" -ge "$valid_until" ]; then
        fail "these certificates are not valid by this host's clock, so nothing was changed. Check the clock here and where" \
            "synod init runs. Then run 'synod apply DIR --ssh', or run synod init again and copy the new folder"
    fi
}

aliases() { sed -n 's/^# load-balancer: //p' "$1" 2>/dev/null | tr ' ' '\n'; }

check_member() {
    [ ! -e "$swapping" ] || fail "a restore was interrupted, so $data is incomplete and nothing was changed. Repeat the restore"
    if is_other_directory "$old_data" && has_data "$old_data"; then
        fail "this member has its data in $old_data, and the new settings name $data, so nothing was changed. To keep it" \
            "there, set data-dir under settings in cluster.yaml. To move it, run 'systemctl stop synod', move the contents" \
            "of $old_data to $data, and install again"
    fi
    is_active || has_data "$data" || return 0
    by_hand="copy the folder $name to this host, and run its install script with"
    if [ "$(identity "$settings")" != "$(identity "$wanted")" ]; then
        [ -n "$keep_data" ] ||
            fail "this host has run another member or cluster, so nothing was changed. If that one is no longer needed, run" \
                "'systemctl stop synod' and move the contents of $data away. If the data is meant for $name, as when you" \
                "rename or adopt a member, $by_hand --keep-data"
        by_hand="$by_hand --keep-data"
    elif [ -n "$keep_data" ]; then
        return 0 # for the same member, the flag can only mean --new-peer-url
    fi
    [ -z "$new_member" ] || is_running ||
        fail "this member was left out of the cluster, and its old data could form a second one, so nothing was changed." \
            "Move the contents of $data away, and install again"
    url=$(setting ETCD_INITIAL_ADVERTISE_PEER_URLS "$draft")
    old_url=$(setting ETCD_INITIAL_ADVERTISE_PEER_URLS "$settings")
    if [ -z "$old_url" ]; then
        say "warning: $settings has no peer URL to compare. 'synod member list' must show $url for this member"
    elif [ -z "$new_peer_url" ] && ! is_listed "$url" "$old_url" && [ "$url" != "$old_url" ]; then
        fail "this member has the peer URL $old_url, and $url could cut it off, so nothing was changed. If that is a mistake," \
            "correct cluster.yaml. Otherwise, if it has joined a cluster, run 'systemctl stop synod' here, and then" \
            "'synod member update $(setting ETCD_NAME "$settings" | grep . || echo "$name") --peer-urls $url' through the" \
            "other members. If the quorum needs this member, update it before you stop it. Then $by_hand --new-peer-url." \
            "If most members have lost their addresses already, first install all their folders with that flag, and then" \
            "update each member"
    fi
}

location() { setting SYNOD_ARCHIVE "$1" | sed 's|/*$||'; }
key_changes() { [ -e "$key" ] && ! cmp -s "$here/archive.key" "$key"; }

check_archiver() {
    if key_changes; then
        cmp -s "$here/archiver-ca.crt" /etc/synod/archiver-ca.crt ||
            [ "$(setting SYNOD_ENDPOINTS "$settings")" = "$(setting SYNOD_ENDPOINTS "$draft")" ] ||
            fail "this host archives another cluster, so nothing was changed. If that is no longer needed, move $key to a" \
                "safe place, because the old archive needs it"
        [ "$(location "$settings")" != "$(location "$draft")" ] ||
            fail "the archive $(location "$draft") is encrypted with another key, $key, so nothing was changed. A new key needs" \
                "an empty location: change archive in cluster.yaml. To keep the archive, put the old key back into" \
                "secrets/archive.key, and delete archive-key-sha256 from cluster.yaml"
    fi
    case $archive in s3://*) return 0 ;; esac
    claim_directory "$archive"
}

# Creates the directory, or gives an empty one to the service.
claim_directory() {
    if [ ! -e "$1" ] || [ -z "$(find "$1/" -mindepth 1 -maxdepth 1 ! -name lost+found)" ]; then
        (umask 022 && mkdir -p "$1")
        [ "$(stat -L -c %U "$1")" = synod ] || { chown synod:synod "$1" && chmod 700 "$1"; }
    fi
    as_synod test -w "$1" || fail "the user synod cannot write to $1; give it access, for example with chown -R synod:synod"
}

# --- Files ---

need_restart() { [ -e "$pending" ] || replace /dev/null "$pending" 0 600; }

install_files() {
    [ -d /etc/synod ] || install -d -m 755 /etc/synod
    as_synod test -x /etc/synod || { chgrp synod /etc/synod && chmod g+rx /etc/synod; }
    for file in $files; do
        [ "$file" != root.hash ] || [ -z "$keep_hash" ] || [ ! -e /etc/synod/root.hash ] || continue
        # A member reloads its certificates, and needs root's hash only to bootstrap.
        if [ "$unit" != synod ] || { [ "$file" = root.hash ] && ! is_active; }; then
            cmp -s "$here/$file" "/etc/synod/$file" || need_restart
        fi
        put "$here/$file" "/etc/synod/$file" synod 640
    done
}

# Prints the number of the newest entry, the cluster, and that entry's hash.
newest_in() { sed -nE '1s/^synod-applied-1 ([0-9]{1,16} [0-9a-f]+ [0-9a-f]+)( .*)?$/\1/p' "$1" 2>/dev/null || true; }

# Only synod apply puts a record into the folder, so a folder that is copied by hand may have an outdated one.
install_record() {
    # shellcheck disable=SC2046
    set -- $(newest_in "$here/applied") $(newest_in "$record")
    [ -e "$here/applied" ] && [ $# -ge 3 ] || return 0
    if [ $# = 3 ] || [ "$2" != "$5" ] || [ "$1" -gt "$4" ]; then
        # A full disk must not block its own repair.
        (umask 022 && mkdir -p "${record%/*}" && replace "$here/applied" "$record" 0 644) ||
            say "warning: cannot write $record, so this host keeps an outdated record of the applied descriptions"
    elif [ "$3" != "$6" ] && [ -n "$by_apply" ] && [ -z "$force" ]; then
        fail "a newer description was applied to this host meanwhile, so nothing was changed. Update your checkout"
    fi
}

own_lines() { [ ! -e "$settings" ] || sed "1,/^$own\$/d" "$settings"; }

write_draft() {
    cat "$wanted"
    printf '\n%s\n' "$own"
    # S3 credentials are kept wherever they are in the file.
    [ ! -e "$settings" ] || sed -n "/^$own\$/q; /^[[:space:]]*AWS_/p" "$settings" | grep '' || true
    own_lines
} >"$draft"

# The package's settings, or another member's, must never be started in place of this member's.
can_return() {
    [ -s "$settings" ] && { is_running || { grep -qxF "$own" "$settings" && [ "$(identity "$settings")" = "$(identity "$draft")" ]; }; }
}

# A member that waits to join finds its cluster through the list of members.
settings_need_restart() {
    differ "$draft" "$settings" ||
        { [ "$(setting ETCD_INITIAL_CLUSTER "$draft")" != "$(setting ETCD_INITIAL_CLUSTER "$settings")" ] && ! is_active; }
}

install_settings() {
    if [ -e "$settings" ] && ! grep -qxF "$own" "$settings"; then
        cp -p --backup=numbered "$settings" "$settings.before-init"
        say "saved the earlier settings as $settings.before-init"
    fi
    if [ -n "$1" ]; then
        if [ ! -s "$pending" ] && can_return; then replace "$settings" "$pending" 0 600; else need_restart; fi
    fi
    put "$draft" "$settings" 0 600
}

# A unit can write only to its own directory, and must not start without the volume of another.
grant_directory() {
    printf '[Unit]\nRequiresMountsFor="%s"\n\n[Service]\nReadWritePaths="%s"\n' "$1" "$1" >"$draft"
    install -d -m 755 "${dropin%/*}"
    [ "$unit" = synod ] || cmp -s "$draft" "$dropin" || need_restart # a member's settings change too
    put "$draft" "$dropin" 0 644
}

install_dropin() {
    case $archive in
    /*)
        grant_directory "$archive"
        ;;
    *)
        rm -f "$dropin"
        grep -qE '^[[:space:]]*AWS_(ACCESS_KEY_ID|SHARED_CREDENTIALS_FILE)=.' "$settings" ||
            say "add AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION (or AWS_ENDPOINT_URL) at the end of $settings," \
                "and install again"
        ;;
    esac
}

# Fails if there are none. The host's own lines stay as they are now.
put_old_settings_back() {
    [ -s "$pending" ] || return 1
    { sed "/^$own\$/q" "$pending" && if grep -qxF "$own" "$pending"; then own_lines; fi; } >"$draft"
    ! cmp -s "$draft" "$settings" || return 1
    ! is_other_directory "$(variables "$draft" | data_directory)" || return 1 # the data has moved
    replace "$draft" "$settings" 0 600
}

# --- The running process ---

runs_other_program() {
    is_running || return 1
    cmp -s "/proc/$(main_pid)/exe" "$program" && return 1
    [ $? = 1 ]
}

# Those of the process, because the file may have changed since its start.
current_settings() { { tr '\0' '\n' <"/proc/$(main_pid)/environ" || variables "$settings" || true; } 2>/dev/null; }

# local_urls VARIABLE
local_urls() {
    current_settings | setting "$1" - |
        tr ', ' '\n' | grep '^http' | sed 's|//0\.0\.0\.0:|//127.0.0.1:|; s|//\[::\]:|//[::1]:|; s|//:|//127.0.0.1:|'
}

# Prints the HTTP status of a path on the metrics port, or nothing.
http_status() (
    set -f
    for url in $(local_urls ETCD_LISTEN_METRICS_URLS); do
        case $url in https:*) continue ;; esac
        # shellcheck disable=SC2016
        timeout 10 bash -c 'h=${0%:*} p=${0##*:}; exec 3<>"/dev/tcp/${h//[][]/}/${p%/}" && printf "GET %s HTTP/1.0\r\n\r\n" "$1" >&3 &&
            read -r _ status _ <&3 && echo "$status"' "${url#http://}" "$1" 2>/dev/null && break
    done
    true
)

# ask [FLAG]
# Prints why the member must not stop, and returns 0 (it may), 1 (it must not) or 4 (no answer).
ask() (
    set -f
    format=${1-}
    certificate=$(current_settings | setting ETCD_CERT_FILE -) private=$(current_settings | setting ETCD_KEY_FILE -)
    demands=$(current_settings | setting ETCD_TRUSTED_CA_FILE -)
    for url in $(local_urls ETCD_LISTEN_METRICS_URLS) $(local_urls ETCD_LISTEN_CLIENT_URLS); do
        set -- status --may-stop --endpoints "$url" ${format:+"$format"}
        # The server is this host's own, and its certificate may have expired.
        case $url in https:*) set -- "$@" --insecure-skip-tls-verify ${demands:+--cert "$certificate" --key "$private"} ;; esac
        status=0
        answer=$(without_variables "$program" "$@" 2>&1) || status=$?
        [ "$status" -gt 1 ] || { printf %s "$answer" && return "$status"; }
    done
    return 4
)

# Is the cluster's first warning about a member in a restart loop?
has_restart_loop() { ask --json | grep -q '"kind":"restarting"'; }

is_ready() { is_active && [ "$(http_status /readyz)" != 503 ]; }

# postpone EXIT_CODE OBSTACLE...
postpone() {
    postponed=$1 && shift
    fail "$unit needs a restart, because $reason, but $*"
}

check_may_stop() {
    [ "$may_stop" != yes ] || return 0
    [ "$may_stop" != no ] || postpone 3 "synod apply has not allowed one. $installed"
    began=$(date +%s) seconds=10
    while :; do
        status=0
        why=$(ask) || status=$?
        [ "$status" = 1 ] || break
        # Several rollouts in a row look like a restart loop, until that member has run for 90 s.
        if [ "$seconds" = 10 ] && has_restart_loop; then
            seconds=100
            say "waiting up to $seconds s, because $why"
        fi
        [ "$(date +%s)" -lt $((began + seconds)) ] ||
            postpone 3 "$why. $installed. Repair what 'synod status' shows, and install again, as 'synod apply DIR --ssh'" \
                "does. To accept an outage, add --force"
        sleep 1
    done
    [ "$status" != 0 ] || return 0
    if ! is_ready; then
        say "warning: this member is not ready, and does not say whether the cluster can spare it"
    elif [ -n "$by_apply" ]; then
        postpone 4 "it does not say whether the cluster can spare it. synod apply asks the cluster instead"
    else
        postpone 4 "it does not say whether the cluster can spare it. $installed. Run" \
            "'synod apply DIR --ssh', which asks the cluster. Or check that 'synod status' allows a failure, and add --force"
    fi
}

# watch_start OLD_PID: sets `outcome` to ready, waiting or exited. systemd would restart a failing member forever.
# With `served`, it waits until the member is ready. Otherwise its peers may be missing, so an answer is enough.
watch_start() {
    deadline=$(($(date +%s) + patience))
    new_pid=0 outcome=exited
    while sleep 0.2; do
        job=$(property Job) # until systemd has run it, the state is that of the old process
        case $(property SubState) in
        auto-restart*) return 0 ;;
        failed* | dead*) [ -n "$job" ] || return 0 ;;
        running) [ -n "$job" ] || { outcome=ready && return 0; } ;;
        start)
            pid=$(main_pid)
            [ "$new_pid" != 0 ] || [ "$pid" = "$1" ] || new_pid=$pid
            [ "$new_pid" = 0 ] || [ "$pid" = "$new_pid" ] || return 0
            [ -n "$served" ] || [ "$new_pid" = 0 ] || [ -z "$(http_status /livez)" ] || break
            ;;
        esac
        [ "$(date +%s)" -lt "$deadline" ] || break
    done
    outcome=waiting
}

start_member() {
    old_pid=$(main_pid) outcome=exited
    if control restart --no-block "$unit"; then watch_start "$old_pid"; fi
}

restart_member() {
    # A restart that repairs an outage cannot be ready before the other members have theirs.
    if is_ready; then served=yes patience=120; fi
    if is_running; then say "restarting $unit${reason:+, because $reason}"; fi
    start_member
    if [ "$outcome" = exited ]; then
        put_old_settings_back || fail "$unit exits at its start. $halt"
        say "$unit exits at its start, so the old settings are back"
        start_member
        [ "$outcome" != exited ] || fail "$unit exits with the old settings too. $halt"
        rm -f "$pending"
        fail "$unit runs with its old settings again. $correct"
    fi
    if [ "$outcome" = waiting ] && [ -n "$served" ]; then
        fail "$unit runs, but is not ready $patience s after its restart. $halt"
    fi
}

# The hosts and load balancers that the certificates for these settings name.
names() { { setting ETCD_INITIAL_ADVERTISE_PEER_URLS "$1" | sed -E 's|^[a-z]*://||; s|:[0-9]*$||' && aliases "$1"; } | grep .; }
drops_a_name() { names "$settings" | grep -qvxF "$(names "$draft")"; }

install_member() {
    install_record
    # The others may need renewed certificates before this member can stop. Those for another address wait for the restart.
    installed='Only the certificates were installed' later=''
    if is_running && drops_a_name; then installed='Nothing was changed' later=yes; else install_files; fi
    reason='' new_settings=''
    if runs_other_program; then reason="its program changed"; fi
    if settings_need_restart; then new_settings=yes; fi
    if [ -e "$pending" ] || [ -n "$new_settings" ]; then reason="its settings changed"; fi
    # Without root's password, synod apply cannot check what new settings do to the cluster.
    if [ -n "$reason" ] && [ -z "$force" ] && { is_running || [ -n "${keep_hash:+$new_settings}" ]; }; then check_may_stop; fi
    described=$(setting ETCD_DATA_DIR "$wanted")
    [ -z "$described" ] || claim_directory "$data"
    [ -z "$later" ] || install_files
    install_settings "$new_settings"
    if [ "$data" = /var/lib/synod ]; then
        rm -f "$dropin"
    elif [ -n "$described" ] || [ -e "$dropin" ]; then
        grant_directory "$data"
    fi
    enable_unit
    if [ -z "$reason" ] && is_active; then
        say "$unit keeps running${changed:+; these files need no restart}"
        return 0
    fi
    served='' patience=15
    if [ -n "$reason" ] || [ "$(property SubState)" != start ]; then restart_member; else watch_start 0; fi
    [ "$outcome" != exited ] || fail "$unit exits at its start. $halt"
    # A wrapper starts a program that this script cannot know.
    [ "$outcome" != ready ] || ! runs_other_program || [ "$(head -c 2 "$program" | tr -d '\0')" = '#!' ] ||
        ! property ExecStart | grep -qE '^\{ path=([^;]*/)?synod ;' ||
        fail "$unit runs $(readlink "/proc/$(main_pid)/exe") instead of $program. Do not go on to the next host; see: systemctl cat $unit"
    if [ "$outcome" = ready ]; then
        say "$unit is ready"
    elif [ -n "$by_apply" ]; then
        say "$unit has started, and waits for its cluster"
    else
        say "$unit has started, and waits for its cluster. If it is new, it joins when you run synod apply"
    fi
}

# The archiver exits while its user does not exist, so only its start can be checked here.
install_archiver() {
    if key_changes; then
        cp -p --backup=numbered "$key" "$key.old"
        say "saved the old key as $key.old. Keep it, because the old archive needs it"
        [ -e "$pending.key" ] || replace "$key" "$pending.key" 0 600
    fi
    install_files
    if differ "$draft" "$settings"; then install_settings yes; else install_settings ''; fi
    install_dropin
    enable_unit
    if is_active && [ ! -e "$pending" ] && ! runs_other_program; then
        say "$unit keeps running"
    elif [ "$(control show --property ActiveState --value synod)" = activating ]; then
        control restart --no-block "$unit" # the unit is ordered after synod.service
        say "$unit will start once this host's member has joined its cluster. Then check: journalctl -u $unit"
    elif control restart "$unit"; then
        say "$unit has started. It retries every 10 s until it can log in; 'synod status' then shows the backup"
    else
        put_old_settings_back || fail "$unit did not start; see: journalctl -u $unit"
        [ ! -e "$pending.key" ] || replace "$pending.key" "$key" synod 640
        archive=$(setting SYNOD_ARCHIVE "$settings")
        install_dropin
        control daemon-reload
        control restart "$unit" || fail "$unit starts with neither the new nor the old settings; see: journalctl -u $unit"
        rm -f "$pending.key" "$pending"
        fail "$unit did not start, so it runs with its old settings again. $correct"
    fi
}

enable_unit() {
    [ -n "$changed" ] || say "all files were up to date"
    if ! has_systemd; then
        say "systemd is not running, so nothing was started. Start or restart $unit as the user synod, with the variables in $settings"
        finish
    fi
    control daemon-reload
    control enable --quiet "$unit"
}

finish() {
    rm -f "$pending.key" "$pending"
    [ -n "$by_apply" ] || say "done. If $here is a copy, delete it, because it holds private keys"
    exit 0
}

# A reboot must not start the member before all hosts are restored. An install enables the unit again.
stop_unit() {
    control disable --quiet "$unit" || fail "cannot disable $unit; see: systemctl status $unit"
    sync -f /etc
    control stop "$unit" || fail "cannot stop $unit; see: systemctl status $unit"
}

# --- Restore ---

# restore_into DIRECTORY. Only the folder's settings count, because all members must use the same.
restore_into() {
    members=$(setting ETCD_INITIAL_CLUSTER "$wanted" | tr ',' '\n' | while read -r member; do
        is_listed "${member%%=*}" "$without" || printf '%s,' "$member"
    done)
    engine=$(setting SYNOD_ENGINE "$wanted")
    compression=$(setting ETCD_VALUE_COMPRESSION "$wanted")
    said=$(without_variables "$program" snapshot restore "$snapshot" --data-dir "$1" --name "$name" --initial-cluster "${members%,}" \
        --initial-cluster-token "$(setting ETCD_INITIAL_CLUSTER_TOKEN "$wanted")" \
        --initial-advertise-peer-urls "$(setting ETCD_INITIAL_ADVERTISE_PEER_URLS "$wanted")" \
        --root-password-hash-file "$here/root.hash" \
        ${engine:+--engine "$engine"} ${compression:+--value-compression "$compression"} 2>&1) && return 0
    rm -rf "$1"
    say "$said" >&2
    fail "the restore failed, and $data was not changed. It needs space beside the old data"
}

entries() {
    directory=$1 && shift
    find "$directory" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name .synod-restored ! -name 'synod.old-*' "$@"
}

check_restore() {
    [ ! -e "$old_data/identity" ] || [ -z "$(token "$settings")" ] || [ "$(token "$settings")" = "$(token "$wanted")" ] ||
        fail "this host has the data of a cluster with another token. If it is the right host, stop $unit, and move the" \
            "contents of $old_data away"
    disk=$data
    while [ ! -d "$disk/" ]; do disk=${disk%/*}; done
    needed=$((data_bytes / 1048576 + 64)) # the log needs the rest
    [ "$(stat -L -c %d "$here")" != "$(stat -L -c %d "$disk/")" ] || needed=$((needed + file_bytes / 1048576))
    [ "$(df -k --output=avail "$disk/" | tail -n 1)" -ge $((needed * 1024)) ] ||
        fail "$data has less than $needed MiB free. A restore keeps the old data, so free enough space for the new data"
}

restore() {
    [ -n "$force" ] || ! is_running ||
        fail "$unit is running, so nothing was changed. First stop all members with 'install --stop', or let" \
            "'synod apply DIR --ssh --restore FILE' do the whole restore"
    [ -d "$data" ] || (umask 022 && install -d -m 700 "$data")
    data=$(readlink -f "$data")
    # Files are only renamed, so they stay on the data's file system.
    if mountpoint -q "$data"; then beside=$data; else beside=${data%/*}; fi
    restored=$beside/.synod-restored
    rm -rf "$restored"
    restore_into "$restored"
    [ ! -f "$data/applied" ] || cp -P "$data/applied" "$restored" # the member's copy of the record
    chown -hR synod:synod "$restored"
    if has_systemd; then stop_unit; fi
    [ ! -e "$data/lock" ] || flock -n "$data/lock" true || fail "a process still uses $data, so nothing was changed. Stop it first"
    install_files
    install_record
    replace /dev/null "$swapping" 0 600
    if [ -n "$(entries "$data")" ]; then
        number=1
        while [ -e "$beside/synod.old-$number" ]; do number=$((number + 1)); done
        aside=$beside/synod.old-$number
        mkdir "$aside"
        # No member can use a directory without its identity, so that leaves first and arrives last.
        [ ! -e "$data/identity" ] || mv -t "$aside" "$data/identity"
        entries "$data" -exec mv -t "$aside" {} +
        say "moved the old data to $aside"
    fi
    entries "$restored" ! -name identity -exec mv -t "$data" {} +
    mv -t "$data" "$restored/identity"
    rmdir "$restored"
    chown synod:synod "$data"
    sync -f "$data"
    install_settings ''
    rm -f "$pending" "$swapping"
    say "restored the snapshot"
    [ -n "$by_apply" ] || say "$unit stays stopped. Once all members are restored, installing their folders starts them"
}

# --- A former host ---

mark() { sha256sum | cut -c 1-16; }
# folder_setting VARIABLE: its value from the folder, without the host's own lines.
folder_setting() { sed "/^$own\$/q" "$settings" 2>/dev/null | setting "$1" - | tr -d '\n'; }
leave_alone() { say "$*, so nothing was changed" && exit 0; }

stop_for_good() {
    if ! has_systemd; then
        say "systemd is not running, so stop $unit yourself"
    elif [ "$(property LoadState)" = loaded ]; then
        stop_unit
        say "$unit is stopped and disabled"
    fi
}

erase() {
    for path; do
        [ -e "$path" ] || continue
        rm -f "$path"
        say "erased $path"
    done
}

# The settings stay, because they have no secret, and the package's own would start a new cluster.
retire_member() {
    is_listed "$(folder_setting ETCD_INITIAL_CLUSTER_TOKEN | mark)" "$own_marks" || leave_alone "this host has no member of this cluster"
    ! is_listed "$(folder_setting ETCD_INITIAL_ADVERTISE_PEER_URLS | mark)" "$spared" || leave_alone "this host runs a listed member"
    data=$(current_settings | data_directory)
    stop_for_good
    for file in $files; do erase "/etc/synod/$file" "/etc/synod/$file.new"; done
    erase "$pending" "$record"
    sync -f /etc
    data=$(readlink -m "$data")
    for path in "$data" "${data%/*}"/synod.old-*; do
        [ -z "$(ls -A "$path" 2>/dev/null)" ] ||
            say "left the data in $path. It has the cluster's keys, values and password hashes, so erase it"
    done
}

# The key shows whose archiver this is, so it goes last.
retire_archiver() {
    if [ ! -e "$key" ] || ! is_listed "$(mark <"$key")" "$own_marks,$spared"; then
        leave_alone "this host has no archiver of this cluster"
    fi
    stop_for_good
    if grep -qs '^SYNOD_USER=' "$settings"; then
        sed '/^SYNOD_USER=/d' "$settings" >"$draft"
        replace "$draft" "$settings" 0 600
        say "erased the password in $settings"
    fi
    erase "$pending" "$pending.key" "$settings.new"
    for file in $files; do [ "$file" = archive.key ] || erase "/etc/synod/$file" "/etc/synod/$file.new"; done
    for copy in "$key".* "$key"; do
        [ -e "$copy" ] || continue
        if is_listed "$(mark <"$copy")" "$own_marks"; then
            erase "$copy"
        else
            say "left $copy, because the secrets have no copy of that key. Move it to a safe place"
        fi
    done
    sync -f /etc
    say "left the archive in $(location "$settings"). It is encrypted, and holds the earlier backups"
    ! grep -qsE '^[[:space:]]*AWS_' "$settings" || say "left your S3 credentials in $settings. Erase or revoke them"
}

# --- Arguments ---

misused() { say "$*" >&2 && printf '%s\n' "$usage" >&2 && exit 2; }

while [ $# -gt 0 ]; do
    case $1 in
    --force) force=yes ;;
    --by-apply) by_apply=yes ;;
    --keep-data) keep_data=yes ;;
    --new-peer-url) new_peer_url=yes ;;
    --new-member) new_member=yes ;;
    --keep-root-hash) keep_hash=yes ;;
    --check-restore) check_only=yes ;;
    --stop) stop=yes ;;
    --data-bytes | --file-bytes)
        case ${2-} in '' | *[!0-9]* | 0?*) misused "$1 needs a number" ;; esac
        if [ "$1" = --data-bytes ]; then data_bytes=$2; else file_bytes=$2; fi
        shift
        ;;
    --may-stop | --restore | --bump-revision | --without | --retire | --spare)
        [ -n "${2-}" ] || misused "$1 needs a value"
        case $1 in
        --may-stop) case $2 in yes | no) may_stop=$2 ;; *) misused "--may-stop needs yes or no" ;; esac ;;
        --restore) case $2 in /*) snapshot=$2 ;; *) snapshot=$PWD/$2 ;; esac ;;
        --bump-revision) ;; # every restore raises the revision
        --without) without=$2 ;;
        --retire) own_marks=$2 ;;
        --spare) spared=$2 ;;
        esac
        shift
        ;;
    -h | --help) printf '%s\n' "$usage" && exit 0 ;;
    *) misused "unknown argument $1" ;;
    esac
    shift
done
if [ -n "$snapshot" ]; then
    [ "$unit" = synod ] || misused "--restore is for members"
    [ -z "$stop" ] || misused "--stop conflicts with --restore"
    ! is_listed "$name" "$without" || misused "--without names this member"
elif [ -n "$without" ]; then
    misused "--without needs --restore"
fi

[ "$(id -u)" = 0 ] || fail "run this script as root"
trap '' HUP PIPE
trap 'exit 1' INT TERM
trap '[ $? = 0 ] || exit 1' EXIT
exec 9>"/run/.$unit.install"
flock -n 9 || { say "waiting for another install on this host" && flock 9; }
trap 'status=$?; rm -f "$draft"; [ $status = 0 ] || exit "${postponed:-1}"' EXIT
halt="Do not go on to the next host; see: journalctl -u $unit"
correct="'journalctl -u $unit' shows the cause. Correct cluster.yaml or this host, and install again, as 'synod apply DIR --ssh' does"

if [ -n "$own_marks" ]; then
    if [ "$unit" = synod ]; then retire_member; else retire_archiver; fi
    exit 0
fi
check_host
if [ -n "$stop" ]; then
    has_systemd || fail "systemd is not running, so stop $unit yourself"
    install_record # it says that a restore has begun
    stop_unit
    say "$unit is stopped, also after a reboot"
    exit 0
fi
check_folder
find_program
write_draft
old_data=$(current_settings | data_directory) data=$(variables "$draft" | data_directory)
if [ -n "$check_only" ]; then
    check_restore
    exit 0
fi
if [ -n "$snapshot" ]; then
    restore
    exit 0
fi
if [ "$unit" = synod ]; then check_member; else check_archiver; fi
if [ "$unit" = synod ]; then install_member; else install_archiver; fi
finish
