package upgrade

import (
	"strings"

	"warden/test/testcluster"
)

var companyRequest = []string{"identity", "company", "csr", "--dns", "shop.example.org"}

// refusesCompanyCA asks a new and an old manager for a company CA, with the new wardenctl. An old
// manager would ignore the new field.
func (c *cluster) refusesCompanyCA() {
	c.t.Helper()
	for _, m := range []*testcluster.Host{c.m[0], c.m[2]} {
		tool := m.Tool
		m.Tool = ""
		out, stderr, code := m.Try(companyRequest...)
		m.Tool = tool
		asksForUpgrade := strings.Contains(stderr, "[unsupported]") && strings.Contains(stderr, "upgrade")
		if code == 0 || out != "" || !asksForUpgrade {
			c.t.Errorf("beside an old manager, the request for a company CA at %s = exit %d, %s%s, want a refusal that asks for the upgrade",
				m.Name, code, out, stderr)
		}
	}
}
