#!/usr/bin/env bash
# Usage: CNI_PLUGINS=DIRECTORY cluster.sh
# Runs a Kubernetes cluster with three nodes in the current directory, until standard input ends. Each node imports images/*.tar.
# Once the cluster is ready, the script prints the ID of a process whose namespaces a client must enter.
#
# The cluster has its own network, mount, PID and cgroup namespaces, and no route out. The machine's root file system and its sysctls
# are read-only there.
set -euo pipefail

address=10.250.0.1 # of the control plane; node N has 10.250.0.1N
services=10.251.0.0/24
nodes=(1 2 3)
export KUBECONFIG=$PWD/kubeconfig HOME=$PWD TMPDIR=$PWD

# await COMMAND... repeats a command until it succeeds.
await() {
	local deadline=$((SECONDS + 240))
	until "$@" &>"await${node:-}.log"; do
		if ((SECONDS > deadline)) || [ -e failed ]; then
			echo "gave up waiting for: $*" >&2
			tail -n 5 ./*.log >&2
			exit 1
		fi
		sleep 0.5
	done
}

# start COMMAND... runs a daemon. If the daemon fails, await gives up.
start() {
	{ "$@" || touch failed; } &>"${1##*/}${node:-}.log" &
}

# list_cgroups prints the directory of this process's cgroup in each hierarchy.
list_cgroups() {
	local controllers path
	while IFS=: read -r _ controllers path; do
		controllers=${controllers#name=}
		echo "/sys/fs/cgroup/${controllers:-unified}$path"
	done </proc/self/cgroup
}

# enter_cgroups NAME moves this process into new cgroups below its current ones, whose limits therefore still apply.
enter_cgroups() {
	local parent file
	for parent in $(list_cgroups); do
		mkdir "$parent/$1"
		for file in cpuset.cpus cpuset.mems; do
			[ ! -e "$parent/$file" ] || cat "$parent/$file" >"$parent/$1/$file"
		done
		echo "$BASHPID" >"$parent/$1/cgroup.procs"
	done
}

remove_cgroups() {
	local parent
	for parent in $(list_cgroups); do
		[ ! -d "$parent/$1" ] || find "$parent/$1" -depth -type d -delete
	done
}

# confine makes /sys and all sysctls but those of the network namespace read-only, and hides the machine's cgroups and sockets.
confine() {
	local controllers name
	[ $$ = 1 ] # Never run outside the new namespaces.
	mount --bind /proc/sys/net /proc/sys/net
	mount --rbind /proc/sys /proc/sys
	mount -o remount,bind,ro /proc/sys
	umount --lazy /sys
	mount -t sysfs -o ro sysfs /sys
	mount -t tmpfs tmpfs /sys/fs/cgroup
	while IFS=: read -r _ controllers _; do
		name=${controllers#name=}
		mkdir "/sys/fs/cgroup/${name:-unified}"
		if [ -n "$name" ]; then
			mount -t cgroup -o "${controllers/name=/none,name=}" cgroup "/sys/fs/cgroup/$name"
		else
			mount -t cgroup2 cgroup2 /sys/fs/cgroup/unified
		fi
	done </proc/self/cgroup
	mount -t tmpfs tmpfs /run
}

create_network() {
	ip link set lo up
	ip link add kube0 address 02:00:00:00:00:01 type bridge
	ip address add "$address/16" dev kube0
	ip link set kube0 up
	ip route add "$services" dev kube0
	echo 1 >/proc/sys/net/ipv4/ip_forward
	echo "nameserver $address" >resolv.conf
	mount --bind resolv.conf /etc/resolv.conf
}

write_configuration() {
	local file
	for file in "${0%/*}"/testdata/cluster/*; do
		sed "s|@DIR@|$PWD|; s|@ADDRESS@|$address|; s|@CNI_PLUGINS@|$CNI_PLUGINS|; s|@OPEN_FILES@|$(ulimit -Hn)|" "$file" >"${file##*/}"
	done
	chmod 600 kubeconfig
	mkdir -p cni registries/docker.io
	mv bridge.conf cni
	echo 'server = "http://127.0.0.1:1"' >registries/docker.io/hosts.toml # A missing sandbox image fails locally.
	echo test,admin,admin,system:masters >tokens
	openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=kubernetes \
		-addext "subjectAltName=IP:$address,IP:10.251.0.1,DNS:kubernetes.default.svc.cluster.local" 2>openssl.log
}

start_control_plane() {
	start etcd --data-dir /run/etcd
	start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$address" --service-cluster-ip-range "$services" \
		--tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --authorization-mode RBAC \
		--service-account-key-file api.key --service-account-signing-key-file api.key \
		--service-account-issuer https://kubernetes.default.svc.cluster.local --kubelet-preferred-address-types InternalIP \
		--admission-control-config-file admission.yaml \
		--feature-gates MutatingAdmissionPolicy=true --runtime-config admissionregistration.k8s.io/v1beta1=true
	await kubectl get --raw /readyz
	start kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file api.crt \
		--flex-volume-plugin-dir /run/flex --kube-api-qps 200
	start kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
	start coredns
}

# create_volumes NODE creates the local volumes of a node. No volume is used twice.
create_volumes() {
	local name
	for name in "node$1-"{1..15}; do
		mkdir -p "volumes/$name"
		sed "s/@NAME@/$name/; s/@NODE@/node$1/" volume.yaml
	done | kubectl create --validate=false -f -
}

# is_pulling_disabled reports whether the policy in objects.yaml has taken effect.
is_pulling_disabled() {
	[ "$(kubectl -n kube-system run probe --image pause --dry-run=server -o 'jsonpath={.spec.containers[0].imagePullPolicy}')" = Never ]
}

# run_cluster is PID 1 of the cluster. When it returns, the kernel ends all other processes and drops their mounts.
run_cluster() {
	local outer_pid n
	[ $$ = 1 ]
	read -r outer_pid _ </proc/self/stat
	mount -t proc proc /proc
	confine
	mount --bind "$PWD" "$PWD"
	mount -o remount,bind,ro /
	cd "$PWD"
	{
		create_network
		write_configuration
		start_control_plane
		kubectl create -f objects.yaml
		for n in "${nodes[@]}"; do
			ip address add "10.250.0.1$n/16" dev kube0
			(
				enter_cgroups "node$n"
				exec unshare --mount --pid --cgroup --kill-child --mount-proc "$0" node "$n"
			) &>"node$n.log" &
			echo $! >"node$n.pid" # SIGKILL for this process ends the node with all its pods.
			create_volumes "$n"
		done
		await kubectl wait --for condition=Ready "${nodes[@]/#/node/node}"
		start kube-proxy --kubeconfig kubeconfig --hostname-override node1 --proxy-mode nftables --conntrack-max-per-core 0 --oom-score-adj 0
		await is_pulling_disabled
	} >setup.log
	echo "$outer_pid"
	cat >/dev/null
}

# run_node is PID 1 of a node.
run_node() {
	local directory setting file
	trap 'touch failed' EXIT
	confine
	mount --bind /dev/null /dev/kmsg
	touch /run/kubelet
	mount --bind "$(command -v kubelet)" /run/kubelet # .ci/run installs it below /var/lib, which the next mounts hide.
	for directory in lib log; do
		mkdir -p "node$node/$directory"
		mount --bind "node$node/$directory" "/var/$directory"
	done
	# The kubelet requires these values. It gets private files, and the machine keeps its own settings.
	for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
		file=$(mktemp -p /run)
		echo "${setting#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${setting%=*}"
	done
	mount --make-rshared /
	start containerd --config containerd.toml
	await ctr version
	for file in images/*.tar; do
		ctr -n k8s.io images import "$file"
	done
	start /run/kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --hostname-override "node$node" \
		--node-ip "10.250.0.1$node" --address "10.250.0.1$node" --node-labels "topology.kubernetes.io/zone=zone$node"
	wait
}

case ${1:-} in
cluster) run_cluster ;;
node) node=$2 run_node ;;
'')
	trap 'remove_cgroups "conch-kubetest-$$"' EXIT
	(
		enter_cgroups "conch-kubetest-$$"
		exec unshare --net --mount --pid --cgroup --uts --ipc --kill-child "$0" cluster
	)
	;;
esac
