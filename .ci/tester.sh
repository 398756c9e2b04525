# shellcheck shell=bash
# .ci/run uses these functions when root starts it. The tests then run as an ordinary user, who may be unable to enter the
# clone or root's home directory. That user therefore gets a copy of the clone, and separate caches.

tester=conch-ci
tester_files=/var/lib/$tester
tester_home=$tester_files/home

# as_tester runs a command as the user who runs the tests.
as_tester() {
	setpriv --reuid "$tester" --regid "$tester" --clear-groups env -C / HOME="$tester_home" "$@"
}

# create_tester creates the user if necessary. It waits for other runs to end, because all runs share the user's files.
create_tester() {
	umask 022
	mkdir -p "$tester_files"
	exec 9>"$tester_files/lock"
	if ! flock -n 9; then
		echo "ci: waiting for another run on this machine"
		flock 9
	fi
	if ! id "$tester" >/dev/null 2>&1; then
		useradd --system --user-group --home-dir "$tester_home" --shell /usr/sbin/nologin "$tester"
	fi
	install -d -m 700 "$tester_home"
	chown -R "$tester:" "$tester_home" # The tests that need root have written to the caches.
}

# share_settings gives the tester root's settings for package registries.
share_settings() {
	local name file
	for name in GOFLAGS GOPROXY GONOPROXY GOSUMDB GONOSUMDB GOTOOLCHAIN; do
		export "$name=$(go env "$name")"
	done
	for file in .npmrc .m2/settings.xml .config/pip/pip.conf .pip/pip.conf .condarc; do
		as_tester rm -f "$tester_home/$file"
		if [ -f "$HOME/$file" ]; then
			as_tester install -D -m 600 /dev/null "$tester_home/$file"
			as_tester tee "$tester_home/$file" <"$HOME/$file" >/dev/null
		fi
	done
}

# drop_private_paths removes root's directories from the environment, so that both users find the same programs.
drop_private_paths() {
	local name directory directories path=
	if ! as_tester go version >/dev/null 2>&1; then
		rm -rf "$tester_files/go"
		cp -RL --no-preserve=ownership "$(go env GOROOT)" "$tester_files/go"
		PATH=$tester_files/go/bin:$PATH
	fi
	IFS=: read -ra directories <<<"$PATH"
	for directory in "${directories[@]}"; do
		if as_tester test -x "$directory"; then
			path=${path:+$path:}$directory
		fi
	done
	PATH=$path
	unset GOROOT GOPATH GOCACHE GOMODCACHE GOENV GOTMPDIR "${!XDG_@}"
	for name in $(compgen -e); do
		if [[ $name != PWD && $name != PATH && ${!name} == "$HOME"/* ]]; then
			unset "$name"
		fi
	done
	as_tester test -w "${TMPDIR:-/tmp}" || unset TMPDIR
}

# enter_copy copies the clone with its uncommitted changes for the tester, and changes to the copy.
enter_copy() {
	local copy=$tester_home/conch
	rm -rf "$copy"
	git clone -q --no-local --no-checkout . "$copy"
	git -C "$copy" reset -q
	git ls-files -z --cached --others --exclude-standard | tar -c --null -T - --ignore-failed-read | tar -x -C "$copy"
	chown -R "$tester:" "$copy"
	# Root's tests use this home directory too. To clone the copy, Git needs the second path.
	as_tester git config --global --replace-all safe.directory "$copy"
	as_tester git config --global --add safe.directory "$copy/.git"
	cd "$copy" || return
	echo "ci: testing a copy in $copy as the user $tester"
}
