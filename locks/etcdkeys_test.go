package locks

import "testing"

func TestEtcdLockKeyRoundTrips(t *testing.T) {
	key := EtcdLockKey("jobs/nightly", 0xffffffffffffffab)
	if key != "jobs/nightly/ffffffffffffffab" {
		t.Errorf("EtcdLockKey = %q, want \"jobs/nightly/ffffffffffffffab\"", key)
	}
	if name, ok := ParseEtcdLockKey(key, 0xffffffffffffffab); name != "jobs/nightly" || !ok {
		t.Errorf("ParseEtcdLockKey(%q) = %q, %v, want \"jobs/nightly\", true", key, name, ok)
	}
	if name, ok := ParseEtcdLockKey(key, 0xab); ok {
		t.Errorf("ParseEtcdLockKey(%q) with another session = %q, true, want false", key, name)
	}
}
