package machine

import (
	"fmt"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/record"
)

// Switch is a setting that is on or off. The zero value means that it has not been set, or is not changed.
type Switch uint8

// The values of a Switch.
const (
	SwitchOff Switch = iota + 1
	SwitchOn
)

// String returns "on" or "off". A switch that has not been set is off.
func (s Switch) String() string {
	if s == SwitchOn {
		return "on"
	}
	return "off"
}

// ZooKeeperAddresses reports whether the ZooKeeper frontend lists the client addresses of the nodes in /zookeeper/config.
//
// Version 1.0 always listed them, and clients may rely on that. So the setting is on in a cell that was configured below
// level 5, and the entry that raises the level stores it: see [Header]. It is off in a new cell.
func (m *cellMeta) ZooKeeperAddresses() Switch {
	if m.zooKeeperAddresses == SwitchOn || (m.level < 5 && m.Configured()) {
		return SwitchOn
	}
	return SwitchOff
}

// keepZooKeeperAddresses applies [Header.KeepZooKeeperAddresses]. It never undoes an operator's choice.
func (m *cellMeta) keepZooKeeperAddresses() {
	if m.zooKeeperAddresses == 0 {
		m.zooKeeperAddresses = SwitchOn
	}
}

// setZooKeeperAddresses applies [Configure.ZooKeeperAddresses].
func (m *Machine) setZooKeeperAddresses(to Switch) {
	if to != m.ZooKeeperAddresses() {
		m.auditLog.add(AuditEvent{Action: ActionConfigure, Kind: rbac.Cluster, Name: fmt.Sprintf("zookeeper_addresses=%v", to)})
	}
	m.zooKeeperAddresses = to
}

func (m *cellMeta) appendZooKeeperAddresses(block []byte) []byte {
	if m.zooKeeperAddresses == 0 {
		return block
	}
	return record.AppendField(block, record.ZooKeeperAddresses, []byte{byte(m.zooKeeperAddresses)})
}
