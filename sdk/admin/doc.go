// Package admin has the calls with which an operator inspects and changes a Conch cluster: status, members, cells, access control,
// settings, histories, the audit log, and the locks, leaderships and sessions of other clients.
//
//	status, err := admin.New(client).Status(ctx)
//
// The calls return the errors of package sdk, such as [sdk.ErrPermissionDenied].
//
// This package follows the server, and may change with each release. The compatibility promise covers only the calls that a guide shows.
package admin
