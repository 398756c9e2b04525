package warnings

import (
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/health"
)

// forDamage returns a warning for each node that has found its own files damaged.
func forDamage(s *api.StatusResponse) (list []Warning) {
	for _, n := range nodesByName(s) {
		var sentences []string
		for _, d := range n.GetDamage() {
			sentences = append(sentences, describeDamage(n.GetName(), d))
		}
		if len(sentences) > 0 {
			list = appendOnce(list, Warning{Kind: health.KindDamage, Name: n.GetName(), Text: strings.Join(sentences, ". ")})
		}
	}
	return list
}

// describeDamage names one damage and its remedy. The damage has no text if the viewer may not observe the cluster.
func describeDamage(node string, d *api.NodeDamage) string {
	what, remedy := node+" is DAMAGED ("+d.GetKind()+")", "see its log"
	switch d.GetKind() {
	case health.DamageDataDirectory:
		what, remedy = "the data directory of "+node+" is DAMAGED", "save a backup before any restart, and then replace the node"
	case health.DamageDiskHung:
		what, remedy = "the disk of "+node+" HANGS", "repair the disk, or replace the node"
	case health.DamageDiskUnwritable:
		what, remedy = "the disk of "+node+" REJECTS WRITES", "repair the disk, or replace the node"
	case health.DamageCertificates:
		what, remedy = health.UnusableCertificates(node), "correct them before the node restarts"
	}
	if d.GetText() != "" {
		what += ": " + d.GetText()
	}
	return what + "; " + remedy
}
