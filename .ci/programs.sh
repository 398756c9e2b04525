# shellcheck shell=bash
# .ci/run uses these functions to install the programs that testkit/programs/programs.txt lists. They look for each program
# with as_tester, because root may see other programs and Python modules than the user who runs the tests.

# is_installed reports whether one of the given places has a program. The function locate of package programs must agree.
is_installed() {
	local place python
	for place in "$@"; do
		case $place in
		\$*) [ -n "$(printenv "${place#\$}")" ] && return ;;
		python:*)
			for python in python3 /usr/bin/python3; do
				as_tester "$python" -I -c "import ${place#python:}" 2>/dev/null && return
			done
			;;
		/*) as_tester bash -c "compgen -G '$place'" >/dev/null && return ;;
		*) as_tester env PATH="$PATH:/usr/sbin:/sbin" sh -c "command -v $place" >/dev/null && return ;;
		esac
	done
	return 1
}

# is_needed TIER PATTERNS reports whether a tier needs a program with the given column of tiers.
is_needed() {
	local pattern patterns
	IFS=, read -ra patterns <<<"$2"
	for pattern in "${patterns[@]}"; do
		# shellcheck disable=SC2053 # The pattern may have a wildcard.
		[[ $pattern != ci && $1 != $pattern ]] || return 0
	done
	return 1
}

# missing_packages TIER SOURCE prints the packages of one source that a tier needs and this machine lacks. It prints all packages
# of PyPI, because a module of another Python does not replace them.
missing_packages() {
	local name tiers source packages rest places
	while read -r name tiers source packages rest; do
		[[ $name != '#'* && $source == "$2" ]] || continue
		is_needed "$1" "$tiers" || continue
		read -ra places <<<"${rest:-$name}"
		if [ "$source" = pypi ] || ! is_installed "${places[@]}" </dev/null; then
			tr , '\n' <<<"$packages"
		fi
	done <testkit/programs/programs.txt | sort -u
}

# install_debian installs packages without starting or enabling their services.
install_debian() (
	if [ "$(id -u)" != 0 ]; then
		echo "ci: these packages are missing, and only root can install them: $*" >&2
		exit 1
	fi
	echo "ci: installing $*"
	# The scripts of a package start and enable services only through these commands. Replacing them on dpkg's PATH leaves the
	# machine's own policy-rc.d alone.
	stubs=$(mktemp -d)
	trap 'rm -rf "$stubs"' EXIT
	chmod 755 "$stubs"
	for name in invoke-rc.d update-rc.d deb-systemd-invoke deb-systemd-helper; do
		ln -s /bin/true "$stubs/$name"
	done
	apt-get update -qq
	DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends -o DPkg::Lock::Timeout=900 \
		-o DPkg::Path="$stubs:/usr/sbin:/usr/bin:/sbin:/bin" "$@" >/dev/null
)

# install_conda MICROMAMBA PREFIX PACKAGE... installs packages from conda-forge.
install_conda() {
	local micromamba=$1 prefix=$2 action=create
	shift 2
	if [ -z "$micromamba" ]; then
		echo "ci: install micromamba, or the programs of these conda-forge packages: $*" >&2
		exit 1
	fi
	echo "ci: installing $*"
	[ ! -d "$prefix" ] || action=install
	"$micromamba" "$action" -q -y -p "$prefix" -c conda-forge "$@" >/dev/null
}

# check_version PROGRAM OUTPUT ends the script unless the version in a program's output has the major version of programs.txt.
check_version() {
	local version=${2##*[ v]} wanted
	wanted=$(awk -v name="$1" '$1 == name { sub(/.*=/, "", $4); print $4 }' testkit/programs/programs.txt)
	if [ "${version%%.*}" != "$wanted" ]; then
		echo "ci: $1 has the version $version, but the tests need $wanted: put that version first on the PATH, or take $1 off the PATH" >&2
		exit 1
	fi
}

# check_versions checks Node and the JDK, which a machine often has in another version.
check_versions() {
	check_version node "$(as_tester node --version)"
	check_version javac "$(as_tester javac --version)"
}

# install_programs TIER MICROMAMBA PREFIX installs what a tier needs, and sets PATH and the variables of programs.txt.
install_programs() {
	local tier=$1 micromamba=$2 prefix=$3 missing
	# The prefix is not on the PATH yet, so that a program that came with a conda-forge package does not pass for Debian's.
	mapfile -t missing < <(missing_packages "$tier" debian)
	[ "${#missing[@]}" = 0 ] || install_debian "${missing[@]}"

	PATH=$PATH:$prefix/bin
	mapfile -t missing < <(missing_packages "$tier" conda)
	[ "${#missing[@]}" = 0 ] || install_conda "$micromamba" "$prefix" "${missing[@]}"
	check_versions
	[ ! -x "$prefix/bin/prometheus" ] || export KUBERNETES_PROMETHEUS=${KUBERNETES_PROMETHEUS:-$prefix/bin/prometheus}

	mapfile -t missing < <(missing_packages "$tier" pypi)
	"python$(<.python-version)" -m venv "$prefix-python"
	"$prefix-python/bin/pip" install -q --disable-pip-version-check "${missing[@]}"
	PATH=$prefix-python/bin:$PATH
}
