package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// The permissions of an etcd role map to Conch's rules for keys. A role's other rules are hidden from etcd clients and left
// unchanged.

var verbsByPermission = map[authpb.Permission_Type]rbac.Verbs{
	authpb.Permission_READ: rbac.Read, authpb.Permission_WRITE: rbac.Write, authpb.Permission_READWRITE: rbac.Read | rbac.Write,
}

// permissionToRule converts an etcd permission to the text of a Conch rule. ok is false if the permission's type is unknown or
// its range is empty.
func permissionToRule(kind authpb.Permission_Type, key, end []byte) (text string, ok bool) {
	r := rbac.Rule{Kind: rbac.Keys, Verbs: verbsByPermission[kind], Names: rbac.Exactly(string(key))}
	switch {
	case string(end) == "\x00" && (len(key) == 0 || string(key) == "\x00"):
		r.Names = rbac.Everything
	case string(end) == "\x00":
		r.Names = rbac.Range{From: string(key)}
	case len(end) > 0:
		r.Names = rbac.Range{From: string(key), To: string(end)}
	}
	return r.String(), r.Verbs != 0 && (r.Names == rbac.Everything || len(key) > 0) && (r.Names.To == "" || r.Names.From < r.Names.To)
}

// ruleToPermission converts the text of a Conch rule to an etcd permission. It returns nil if the rule is not about keys.
func ruleToPermission(text string) *authpb.Permission {
	r, err := rbac.ParseRule(text)
	if err != nil || r.Kind != rbac.Keys {
		return nil
	}
	p := &authpb.Permission{Key: []byte(r.Names.From), RangeEnd: []byte(r.Names.To)}
	for kind, verbs := range verbsByPermission {
		if verbs == r.Verbs {
			p.PermType = kind
		}
	}
	switch {
	case r.Names == rbac.Everything:
		p.Key, p.RangeEnd = []byte{0}, []byte{0}
	case r.Names.To == "":
		p.RangeEnd = []byte{0}
	case r.Names == rbac.Exactly(r.Names.From):
		p.RangeEnd = nil
	}
	return p
}

func roleItem(x *api.RightsRole) *api.RightsItem {
	return &api.RightsItem{Item: &api.RightsItem_Role{Role: x}}
}

func ruleItem(role, rule string) *api.RightsItem {
	return &api.RightsItem{Item: &api.RightsItem_RoleRule{RoleRule: &api.RightsRoleRule{Role: role, Rule: rule}}}
}

// findRole returns the role with the given name, or etcd's "role not found" error.
func (a *authServer) findRole(ctx context.Context, name string) (*api.RightsRole, error) {
	list, err := a.listAuthRecords(ctx, api.RightsItems_RIGHTS_ROLES, toCellName(name))
	if err == nil && (len(list) == 0 || name == "") {
		err = rpctypes.ErrGRPCRoleNotFound
	}
	if err != nil {
		return nil, err
	}
	return list[0].GetRole(), nil
}

// RoleAdd creates a role without permissions. The role root always exists, but adding it succeeds, because etcd setup scripts
// usually do that.
func (a *authServer) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	if r.GetName() == "" {
		return nil, rpctypes.ErrGRPCRoleEmpty
	}
	role, err := a.findRole(ctx, r.GetName())
	switch {
	case err == nil && r.GetName() == rootName:
		return &pb.AuthRoleAddResponse{Header: a.header(a.local.NodeStatus().Revision)}, nil
	case role.GetBuiltIn() && rbac.IsReplaceable(r.GetName()): // the new role replaces the built-in role
	case err == nil:
		return nil, rpctypes.ErrGRPCRoleAlreadyExist
	case !errors.Is(err, rpctypes.ErrGRPCRoleNotFound):
		return nil, err
	}
	header, err := a.applyAuthChanges(ctx, nil, setChange(roleItem(&api.RightsRole{Name: r.GetName()})))
	return &pb.AuthRoleAddResponse{Header: header}, err
}

// RoleGet lists the permissions of a role. Users may always read their own roles.
func (a *authServer) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	role, err := a.findRole(ctx, r.GetRole())
	if err != nil {
		return nil, err
	}
	out := &pb.AuthRoleGetResponse{Header: a.header(a.local.NodeStatus().Revision)}
	for _, rule := range role.GetRules() {
		if p := ruleToPermission(rule); p != nil {
			out.Perm = append(out.Perm, p)
		}
	}
	return out, nil
}

// RoleList lists the user-defined roles. Built-in roles are omitted.
func (a *authServer) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	list, err := a.listAuthRecords(ctx, api.RightsItems_RIGHTS_ROLES, "")
	out := &pb.AuthRoleListResponse{Header: a.header(a.local.NodeStatus().Revision)}
	for _, x := range list {
		if !x.GetRole().GetBuiltIn() {
			out.Roles = append(out.Roles, x.GetRole().GetName())
		}
	}
	return out, err
}

// RoleDelete deletes a role, and revokes it from all users.
func (a *authServer) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	role, err := a.findRole(ctx, r.GetRole())
	if err != nil {
		return nil, err
	}
	if role.GetBuiltIn() {
		return nil, rpctypes.ErrGRPCInvalidAuthMgmt
	}
	grants, err := a.listAuthRecords(ctx, api.RightsItems_RIGHTS_GRANTS, "")
	if err != nil {
		return nil, err
	}
	var changes []*api.RightsChange
	for _, g := range grants {
		if g.GetGrant().GetRole() != r.GetRole() {
			continue
		}
		changes = append(changes, removeChange(g))
		if len(changes) == rbac.MaxChanges {
			if _, err := a.applyAuthChanges(ctx, nil, changes...); err != nil {
				return nil, err
			}
			changes = nil
		}
	}
	header, err := a.applyAuthChanges(ctx, rpctypes.ErrGRPCRoleNotFound,
		append(changes, removeChange(roleItem(&api.RightsRole{Name: r.GetRole()})))...)
	return &pb.AuthRoleDeleteResponse{Header: header}, err
}

// RoleGrantPermission adds a permission to a role, or replaces the permission for the same range. It does nothing for root,
// which has all permissions.
func (a *authServer) RoleGrantPermission(
	ctx context.Context, r *pb.AuthRoleGrantPermissionRequest,
) (*pb.AuthRoleGrantPermissionResponse, error) {
	if r.GetPerm() == nil {
		return nil, rpctypes.ErrGRPCPermissionNotGiven
	}
	rule, ok := permissionToRule(r.GetPerm().GetPermType(), r.GetPerm().GetKey(), r.GetPerm().GetRangeEnd())
	if !ok {
		return nil, rpctypes.ErrGRPCInvalidAuthMgmt
	}
	if r.GetName() == rootName {
		_, err := a.findRole(ctx, rootName)
		return &pb.AuthRoleGrantPermissionResponse{Header: a.header(a.local.NodeStatus().Revision)}, err
	}
	header, err := a.applyAuthChanges(ctx, rpctypes.ErrGRPCRoleNotFound, setChange(ruleItem(r.GetName(), rule)))
	return &pb.AuthRoleGrantPermissionResponse{Header: header}, err
}

// RoleRevokePermission removes the permission for a range.
func (a *authServer) RoleRevokePermission(
	ctx context.Context, r *pb.AuthRoleRevokePermissionRequest,
) (*pb.AuthRoleRevokePermissionResponse, error) {
	if _, err := a.findRole(ctx, r.GetRole()); err != nil {
		return nil, err
	}
	// Removal matches on the range, so the permission type does not matter.
	rule, ok := permissionToRule(authpb.Permission_READ, r.GetKey(), r.GetRangeEnd())
	if !ok {
		return nil, rpctypes.ErrGRPCPermissionNotGranted
	}
	header, err := a.applyAuthChanges(ctx, rpctypes.ErrGRPCPermissionNotGranted, removeChange(ruleItem(r.GetRole(), rule)))
	return &pb.AuthRoleRevokePermissionResponse{Header: header}, err
}
