package warnings

import (
	"cmp"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/internal/shellcmd"
)

const (
	// certificateNotice is how long before its expiry a certificate causes a warning, if its lifetime is unknown.
	certificateNotice = 14 * 24 * time.Hour
	// fullPercent is the usage of a disk or of the storage quota that causes a warning.
	fullPercent = 90
	// ampleDiskBytes is enough free space at any usage: more than a node needs for a state of the default quota.
	ampleDiskBytes = 5 << 30
)

// ForNodes returns the warnings about the members of a cell, their disks and memory, and the storage quota.
func ForNodes(s *api.StatusResponse, nowMillis int64) (list []Warning) {
	list = forDamage(s)
	voters, healthy := countVoters(s)
	for _, n := range nodesByName(s) {
		w := Warning{
			Name:             n.GetName(),
			Since:            LastSeen(n, nowMillis),
			FailureTolerance: FailureTolerance(s),
			FreeBytes:        FreeDiskBytes(n),
		}
		switch {
		case n.GetDiffersIndex() != 0:
			w.Kind = "differs"
		case LowOnDisk(n) || n.GetState() == "disk-full":
			w.Kind = "disk"
		case n.GetState() == "wrong-clock":
			w.Kind = "clock"
		case !n.GetHealthy():
			w.Kind = "node"
			// Three healthy voters tolerate a failure once the absent voters are removed.
			if n.GetState() == "" && !n.GetLearner() && healthy >= 3 && healthy == voters/2+1 {
				w.Text = n.GetName() + ": unreachable; one more failure would lose quorum; start the node, or if it is permanently gone, " +
					"as after a scale-down, run: " + shellcmd.Format("conch members remove %s", n.GetName())
			}
		default:
			continue
		}
		list = appendOnce(list, w)
	}
	if node := s.GetShortOfMemory(); node != "" {
		list = append(list, Warning{Kind: "memory", Name: node})
	}
	for _, n := range s.GetNodes() { // another cell may have caused the shortage
		memory := memorybudget.Usage{Needed: n.GetMemoryBytes(), Limit: n.GetMemoryLimitBytes()}
		if n.GetState() != "" && memory.Pressure() >= memorybudget.Short {
			text := n.GetName() + " is LOW ON MEMORY: the cells that filled it reject requests that add data; see conch cells ls"
			list = appendOnce(list, Warning{Kind: "memory", Name: n.GetName(), Text: text})
		}
	}
	if quota := s.GetQuotaBytes(); quota != 0 && s.GetStateBytes() >= quota/100*fullPercent {
		list = append(list, Warning{Kind: "quota"})
	}
	return list
}

func countVoters(s *api.StatusResponse) (voters, healthy int) {
	for _, n := range s.GetNodes() {
		if !n.GetLearner() {
			voters++
			if n.GetHealthy() {
				healthy++
			}
		}
	}
	return voters, healthy
}

// FailureTolerance returns how many more voters may fail without a loss of quorum.
func FailureTolerance(s *api.StatusResponse) int {
	voters, healthy := countVoters(s)
	return max(0, healthy-voters/2-1)
}

func nodesByName(s *api.StatusResponse) []*api.NodeStatus {
	return slices.SortedStableFunc(slices.Values(s.GetNodes()), func(a, b *api.NodeStatus) int {
		return cmp.Compare(a.GetName(), b.GetName())
	})
}

// LastSeen returns when an unhealthy node last reported, in Unix milliseconds rounded to a second. It returns 0 for a healthy node.
func LastSeen(n *api.NodeStatus, nowMillis int64) int64 {
	if n.GetHealthy() || n.GetHeardMs() == 0 {
		return 0
	}
	return (nowMillis - int64(n.GetHeardMs())) / 1000 * 1000
}

// FreeDiskBytes returns a node's free disk space, rounded down to 64 MiB so that the displayed value rarely changes.
func FreeDiskBytes(n *api.NodeStatus) uint64 { return n.GetDiskFreeBytes() &^ (64<<20 - 1) }

// LowOnDisk reports whether a node's disk is nearly full.
func LowOnDisk(n *api.NodeStatus) bool {
	return n.GetDiskBytes() != 0 && FreeDiskBytes(n) < min(n.GetDiskBytes()/100*(100-fullPercent), ampleDiskBytes)
}

// CertificateExpiresSoon reports whether one of a node's certificates is due for renewal.
func CertificateExpiresSoon(n *api.NodeStatus, nowMillis int64) bool {
	if renewal := int64(n.GetCertificateRenewalUnixMs()); renewal != 0 {
		return nowMillis >= renewal
	}
	expiry := int64(n.GetCertificateExpiresUnixMs())
	return expiry != 0 && expiry-nowMillis < certificateNotice.Milliseconds()
}
