package health

// KindDamage is the kind of the warning about a damaged node, as in [api.Look].
const KindDamage = "damage"

// The kinds of damage that a node finds in its own files, as in [api.NodeDamage].
const (
	DamageDataDirectory  = "data-directory"  // a file that the node needs for its next start was deleted or replaced
	DamageDiskHung       = "disk-hung"       // an operation on the disk does not return
	DamageDiskUnwritable = "disk-unwritable" // the disk rejects writes although it has space, as after a read-only remount
	DamageCertificates   = "certificates"    // the node has rejected new certificate files, or peers reject its certificate
)

// DamageKinds returns all kinds of damage that this version can report.
func DamageKinds() []string {
	return []string{DamageDataDirectory, DamageDiskHung, DamageDiskUnwritable, DamageCertificates}
}

// UnusableCertificates is how a warning describes [DamageCertificates]. conch status recognizes the warning by this text.
func UnusableCertificates(node string) string {
	return "the certificate files of " + node + " are UNUSABLE"
}
