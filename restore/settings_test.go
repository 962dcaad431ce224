package restore_test

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestTheReportNamesEveryLostSettingOfAZone(t *testing.T) {
	c := newCluster(t)
	c.WalkZoneSettings(t, func(t *testing.T, change func()) {
		file := c.backUp()
		change()
		_, report := prepare(t, input(file, c.export(c.Audit().Size())))
		wantLines(t, report.Lost, "zone prod was changed: ")
	})
}

func TestTheReportSumsUpTheChangesOfAnEgressList(t *testing.T) {
	c, zone := newCluster(t), storetest.Zone("prod")
	zone.TaskPolicy = &api.TaskPolicy{ReadApi: true, EgressListed: true, EgressAllowed: []string{"0.0.0.0/0:443/tcp", "192.0.2.1:80/tcp"}}
	c.do(store.Put(zone, 0))
	file := c.backUp()
	for _, list := range []string{"192.0.2.2:443/tcp 192.0.2.3:22/tcp", "192.0.2.1:80/tcp 192.0.2.2:443/tcp"} {
		edit(c, zone, func(z *api.Zone) { z.TaskPolicy.EgressAllowed = strings.Fields(list) })
	}
	edit(c, zone, func(z *api.Zone) { z.TaskPolicy.ReadApi = false })
	_, report := prepare(t, input(file, c.export(1)))
	const want = "zone prod was changed: read_api=none, egress_added=192.0.2.2:443/tcp, egress_removed=0.0.0.0/0:443/tcp"
	if got := strings.Join(report.Lost, "\n"); got != want {
		t.Errorf("the report has\n%s\nwant\n%s", got, want)
	}
}

// The backup opens the zone's ports to IPv6 clients again, so the report must say that.
func TestTheReportNamesAZoneThatHasForbiddenIPv6(t *testing.T) {
	c, zone := newCluster(t), storetest.Zone("prod")
	zone.TaskPolicy = &api.TaskPolicy{Ipv6Allowed: true}
	c.do(store.Put(zone, 0))
	file := c.backUp()
	edit(c, zone, func(z *api.Zone) { z.TaskPolicy = nil })
	v, report := prepare(t, input(file, c.export(1)))
	wantLines(t, report.Lost, "zone prod was changed: ipv6_allowed=none")
	if p := v.Zone("prod").GetTaskPolicy(); !p.GetIpv6Allowed() {
		t.Errorf("the restored zone has the policy %v, want that of the backup", p)
	}
}

func TestTheReportOffersNoRemovedBinding(t *testing.T) {
	c := newCluster(t)
	setIssuers := func(issuers ...string) {
		edit(c, c.View().Cluster(), func(c *api.Cluster) {
			c.OidcIssuers = nil
			for _, text := range issuers {
				name, host, _ := strings.Cut(text, "=")
				c.OidcIssuers = append(c.OidcIssuers, &api.OIDCIssuer{Name: name, Url: "https://" + host + ".example", ClientId: "warden"})
			}
		})
	}
	setIssuers("again=a", "gone=b", "kept=c", "moved=d")
	team := &api.Operator{Id: warden.NewID(), Name: "team",
		OidcBindings: []string{"again:sub=1", "gone:sub=1", "kept:sub=1", "kept:sub=2", "moved:sub=1"}}
	c.do(store.Put(team, 0), store.Put(&api.Operator{Id: warden.NewID(), Name: "guest", OidcBindings: []string{"gone:sub=2"}}, 0))
	file := c.backUp()
	setIssuers("kept=c", "moved=e")
	setIssuers("again=a", "kept=c", "moved=e")
	edit(c, team, func(o *api.Operator) { o.OidcBindings = []string{"kept:sub=1"} })

	v, report := prepare(t, input(file, c.export(1)))
	wantLines(t, report.Repeated, "removed the OIDC issuer gone", "removed the OIDC issuer moved")
	wantLines(t, report.Warnings, "operator team has lost its OIDC bindings")
	wantAll(t, map[string]bool{
		"only the remaining binding is offered": strings.HasSuffix(strings.Join(report.Warnings, ""), "--oidc-add`: kept:sub=1"),
		"only the remaining issuers are back":   len(v.Cluster().OidcIssuers) == 2 && v.Cluster().OIDCIssuer("gone") == nil,
	})
}

func TestDeployersOnManagersSurviveARestore(t *testing.T) {
	c := newCluster(t)
	edit(c, c.View().Zone("default"), func(z *api.Zone) { z.DeployOnManagers = true })
	edit(c, c.View().Managers()[0], func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })
	c.do(store.Put(&api.Operator{Id: warden.NewID(), Name: "ci", Grants: []*api.Grant{{Role: "deployer", Zones: []string{"default"}}}}, 0))
	if v, _ := prepare(t, input(c.backUp(), c.export(1))); !v.Zone("default").DeployOnManagers {
		t.Error("the restored zone forbids deployers on managers")
	}
}
