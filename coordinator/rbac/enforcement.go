package rbac

// Enabled reports whether requests are authenticated and checked against permissions, in dry-run mode or for real.
func (m Mode) Enabled() bool { return m != Off }

// Enforced reports whether a request without the necessary permissions is rejected.
func (m Mode) Enforced() bool { return m == On }
