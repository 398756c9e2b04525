package admission

import (
	"fmt"
	"net"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
)

// This file derives from a caller's [service.Principal] who the client is for each limit. The tenant of a principal is the
// widest quota that covers its identity, other than the quota for everybody. The first entry in a row that exists applies:
//
//	requests in flight            tenant, cell other than `default`, stream
//	response memory, time slices  tenant, identity, IP address; each cell is counted separately
//	connections                   identity, IP address (a /64 for IPv6)

// quotasOf returns the quotas that apply to a caller, or nil if there are none.
func (c *Controller) quotasOf(caller service.Caller) *quotaChain {
	chains := c.chains.Load()
	if chains == nil {
		return nil
	}
	for name := c.principal(caller).Identity; name != ""; name = rbac.Wider(name) {
		if chain := (*chains)[name]; chain != nil {
			return chain
		}
	}
	return nil
}

// inFlightTenant returns the tenant whose share of the requests in flight a client with these quotas uses. It returns nil if
// each of the client's streams has its own share.
func (c *Controller) inFlightTenant(quotas *quotaChain) *tenant {
	if quotas != nil && quotas.tenant != nil {
		return quotas.tenant
	}
	return c.cellTenant
}

// TenantName names the share of response memory and of time on the loop that a caller uses. address may be nil.
func (c *Controller) TenantName(caller service.Caller, address fmt.Stringer) string {
	name := c.tenantNameInCell(caller, address)
	if c.cellTenant != nil {
		return name + " of " + c.cellTenant.name
	}
	return name
}

func (c *Controller) tenantNameInCell(caller service.Caller, address fmt.Stringer) string {
	if quotas := c.quotasOf(caller); quotas != nil && quotas.tenant != nil {
		return quotas.tenant.name
	}
	if identity := c.principal(caller).Identity; identity != rbac.Anonymous || address == nil {
		return identity
	}
	host, _, err := net.SplitHostPort(address.String())
	if err != nil {
		host = address.String()
	}
	return "address " + host
}

// connectionOwner names the client whose share of the connection slots conn uses.
func connectionOwner(p service.Principal, conn *clientport.Conn) string {
	if p.Identity != rbac.Anonymous {
		return p.Identity
	}
	return clientport.Source(conn.RemoteAddr()).String()
}
