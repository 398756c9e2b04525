# The scripts named run begin with this file. It starts a cluster that ends with the script, and sets
#   here  the folder of the example          bin              the folder with the programs: the first argument
#   dir   a folder for its files             CONCH_ENDPOINTS  the nodes
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
bin=$(cd "${1:?the folder with conch and the programs of the examples}" && pwd)
PATH=$bin:$PATH
dir=$(mktemp -d)
trap '{ kill $(jobs -p); wait; } 2>/dev/null || true; rm -rf "$dir"' EXIT

say() { echo "-- $*"; }
fail() { echo "WRONG: $*" >&2; exit 1; }

# await COMMAND… repeats a command until it succeeds, for two minutes at most.
await() {
	local end=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		((SECONDS < end)) || fail "waited in vain for: $*"
		sleep 0.05
	done
}

unset CONCH_{URL,SECRET,CELL,CACERT,CERT,KEY,CREDENTIAL_FILE} # the settings of the user's real cluster
conch dev --listen 127.0.0.1:0 >"$dir/ready" &
await grep '^ready ' "$dir/ready"
export CONCH_ENDPOINTS
CONCH_ENDPOINTS=$(sed -n 's/^ready //p' "$dir/ready")
