package machine

import (
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
)

// A node of level 6 rejects a grant of monitor, so every node must reject it at that level.
func TestMonitorRoleExistsFromLevel7(t *testing.T) {
	for level, want := range map[Level]struct {
		code  Code
		roles int
	}{6: {NotFound, 4}, 7: {OK, 6}} {
		m := New(Limits{})
		defer m.Close()
		grant := &ChangeRights{IsLocal: true, Changes: []rbac.Change{{Item: &rbac.Grant{To: "prometheus", Role: "monitor"}}}}
		m.Begin()
		if err := m.Apply(1, 1, Command{Origin: 1, Request: 1, Op: grant}.Append((&Header{Level: level}).Append(nil))); err != nil {
			t.Fatal(err)
		}
		if got := m.Commit().Results[0].Reply; got.Code != want.code || len(m.BuiltInRoles()) != want.roles {
			t.Errorf("level %d: got the reply %+v and %d built-in roles, want %+v", level, got, len(m.BuiltInRoles()), want)
		}
	}
}
