package config

import (
	"cmp"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/bounds"
)

// NoCell is the cell name that disables a frontend.
const NoCell = "none"

// DefaultCell is the cell that every cluster has.
const DefaultCell = "default"

// Frontends names the cell that each compatible API serves, or [NoCell] to disable the API. An empty name also disables the API,
// except that the etcd API then serves DefaultCell.
type Frontends struct {
	Etcd, ZooKeeper, Redis, Consul string
	// ZooKeeperMinTimeout is the shortest session timeout that a ZooKeeper client gets. Zero selects the default.
	ZooKeeperMinTimeout time.Duration
	// ConsulRequireTTL rejects Consul sessions without a TTL.
	ConsulRequireTTL bool
}

// FrontendEnabled reports whether a cell name in [Frontends] enables its API.
func FrontendEnabled(cell string) bool { return cell != "" && cell != NoCell }

// frontendSetting is the key, value and default value of one frontend's cell setting.
type frontendSetting struct{ key, cell, defaultCell string }

func (d Frontends) settings() []frontendSetting {
	return []frontendSetting{
		{KeyEtcdCell, d.Etcd, DefaultCell}, {KeyZooKeeperCell, d.ZooKeeper, NoCell}, {KeyRedisCell, d.Redis, NoCell},
		{KeyConsulCell, d.Consul, NoCell},
	}
}

// Check validates the cell names and the ZooKeeper timeout. The cells need not exist yet.
func (d Frontends) Check() error {
	if t := d.ZooKeeperMinTimeout; t != 0 && (t < time.Second || t > time.Minute) {
		return invalidSetting(KeyZooKeeperMinTimeout, t.String(), "must be between 1s and 1m")
	}
	for _, frontend := range d.settings() {
		if bounds.CheckCell(cmp.Or(frontend.cell, frontend.defaultCell)) != nil {
			return invalidSetting(frontend.key, frontend.cell,
				"must be a cell name (lowercase letters, digits and hyphens) to enable the API, or %s to disable it", NoCell)
		}
	}
	return nil
}

// String lists the settings that are not the default, such as "etcd-cell=billing".
func (d Frontends) String() string {
	var list []string
	for _, frontend := range d.settings() {
		if cmp.Or(frontend.cell, frontend.defaultCell) != frontend.defaultCell {
			list = append(list, frontend.key+"="+frontend.cell)
		}
	}
	return strings.Join(list, " ")
}
