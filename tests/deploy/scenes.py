"""What pages leave to their readers: the clusters that their commands are for, what the text has them do before a command, and words that stand
for something else."""

from typing import NamedTuple


class Scene(NamedTuple):
    """One cluster, and the pages and sections that it goes through. A page has those of its sections that no other scene has."""

    parts: list[str]
    dev: str | None = "atoll dev"
    is_heavy: bool = False


# Those that take longest first.
SCENES = [
    # A host that leaves answers for a minute what others still ask it.
    Scene(["docs/operations.md#Remove a host"], "atoll dev --hosts 4", is_heavy=True),
    Scene(["bench/README.md", "docs/monitoring.md", "docs/operations.md"], is_heavy=True),
    # The tutorial sends its readers on to the carts, with the cluster that they have.
    Scene(["docs/tour.md", "docs/carts.md"]),
    Scene(["docs/security.md"], "atoll dev --secure"),
    Scene(["docs/api.md", "docs/loading.md"]),
    Scene(["docs/types.md", "docs/modelling.md", "docs/once.md"]),
    Scene(["docs/backups.md"], "atoll dev --hosts 1"),
    Scene(["README.md", "docs/buckets.md", "docs/feed.md"]),
    Scene(["docs/reliability.md"]),
    # Starts that are refused have no cluster beside them.
    Scene(["docs/runbooks/questions.md"], None),
]

# For the commands below. A request without a timeout of its own gets one that outlasts a stall of the machine.
FUNCTIONS = r"""
curl() { if [[ $* == *timeout_ms=* ]]; then command curl "$@"; else command curl -H "X-Atoll-Timeout-Ms: $ATOLL_TIMEOUT_MS" "$@"; fi; }
member() { atoll status --json | jq -er --arg name "$1" --arg status "$2" 'first(.members[] | select(.name == $name and .status == $status)) | .node'; }
candidate() { until member "$1" candidate; do sleep 0.2; done; }
pids() { atoll dev list --json | jq -r "[.processes[] | select(.host == $1) | .pid] | join(\",\")"; }
a_moment() { timeout 3 "$@"; [ $? = 124 ]; }
"""

# What the reader has done before the command or the settings that begin so.
BEFORE = {
    # All that follows asks one host: the others learn a moment later what is staged there.
    "atoll join host-4 --wait": "atoll dev add-host && export ATOLL_ENDPOINT=http://127.0.0.1:7900",
    "atoll replace host-2 --with host-5": "atoll dev add-host && candidate host-5",
    "atoll replace host-1 --lost": "atoll dev stop 1 --kill && rm -r .atoll-dev/host-1 && atoll dev start 1",
    # A reader takes longer to type than the hosts take to hear of the bucket.
    "curl -X PUT 'localhost:7700/v1/kv/sessions": "for p in 77 78 79; do until curl -s localhost:${p}00/v1/ring | grep -q lww; do sleep 0.2; done; done; sleep 1",
    "atoll audit verify": "atoll bucket set carts --n 3",
    "(umask 077; set -C; openssl rand -hex 32 > /etc": "mkdir -p /etc/atoll/auth /etc/atoll/tls",
}

# Commands that only look. A reader repeats them until the cluster has come to the state that the page shows.
REPEATED = {"atoll health", "atoll status", "atoll verify"}

# Words of commands that stand for something that the reader sees, or for more than a test has time for.
INSTEAD = {
    "atoll transfers --watch": "a_moment atoll transfers --watch",
    "PID,PID,PID,PID": "$(pids 1)",
    "range(300000)": "range(300)",
}

# With all settings that a page shows, a further router of the same cluster answers who has a key.
SETTINGS = r"""
cp .atoll-dev/keys.json /etc/atoll/auth && cp .atoll-dev/{tls.crt,tls.key,ca.crt} /etc/atoll/tls && cp .atoll-dev/peer-keys /etc/atoll
ATOLL_LISTEN=127.0.0.1:7600 ATOLL_METRICS_LISTEN=127.0.0.1:7601 atoll router --config settings.toml >router.log 2>&1 &
curl -sf --retry 20 --retry-delay 1 --retry-all-errors https://127.0.0.1:7600/v1/kv/notes/alice --cacert .atoll-dev/ca.crt \
    -H "Authorization: Bearer $(cat .atoll-dev/admin-key)" || cat router.log
kill $!
"""
