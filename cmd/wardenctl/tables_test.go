package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/cluster"
	"warden/cmd/wardenctl/internal/nodes"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/services"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/cmd/wardenctl/internal/ui"
	"warden/cmd/wardenctl/internal/zones"
)

// TestTables shows each list as users see it.
func TestTables(t *testing.T) {
	hosts, states := clitest.Nodes()
	none := func(string) uint64 { return 0 }
	var out bytes.Buffer
	show := func(name string, l ui.Listing, formats ...string) {
		for _, format := range append([]string{""}, formats...) {
			fmt.Fprintf(&out, "# %s %s\n", name, format)
			if err := l.Write(&out, format); err != nil {
				t.Errorf("%s: write(%q) = %v", name, format, err)
			}
		}
	}
	show("node ls", nodes.NodeListing((*cli.Lines)(clitest.NodeLines(hosts, states, nil)), hosts[1].Id, false),
		"table {{.Hostname}}\\t{{.Role}}\\t{{.Self}}",
		"{{.Hostname}}", "json")
	show("service ps", tasks.TaskListing((*cli.Lines)(clitest.TaskLines(clitest.Tasks(), hosts, nil, none, nil)), &cli.ListFlags{}, clitest.Now))
	show("service ps --format", tasks.TaskListing((*cli.Lines)(clitest.TaskLines(clitest.Tasks(), hosts, nil, none, nil)),
		&cli.ListFlags{Format: "x", NoTrunc: true}, clitest.Now), "{{.ID}} {{.Name}} {{.UpToDate}}")
	specs := []*api.Service{
		{Id: "svc", Meta: clitest.Meta(clitest.Before(time.Hour)), Spec: &api.ServiceSpec{Name: "web", Replicas: 2,
			Labels: map[string]string{"b": "2", "a": "1"}, Task: &api.TaskSpec{Image: "host", Zone: "pci"}}},
		{Id: strings.Repeat("s", 25), Spec: &api.ServiceSpec{Name: "api", Task: &api.TaskSpec{Image: "host", Zone: "default"}}},
	}
	show("service ls", services.ServiceListing((*cli.Lines)(clitest.ServiceLines(specs, clitest.Tasks(), none, nil)), &cli.ListFlags{}, clitest.Now),
		"table {{.Name}}\t{{.Labels}}\t{{.CreatedAt}}\t{{.UpToDate}}")
	rolling := []*api.Service{api.Clone(specs[0]), specs[1]}
	rolling[0].Spec.Task.Image = "new"
	halfway := clitest.Tasks()
	halfway[2].Spec = rolling[0].Spec.Task
	show("service ls while a service is updated",
		services.ServiceListing((*cli.Lines)(clitest.ServiceLines(rolling, halfway, none, nil)), &cli.ListFlags{}, clitest.Now))
	rolling[0].UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED}
	show("service ls while an update is paused",
		services.ServiceListing((*cli.Lines)(clitest.ServiceLines(rolling, halfway, none, nil)), &cli.ListFlags{}, clitest.Now))
	show("service ps while a service is updated",
		tasks.TaskListing((*cli.Lines)(clitest.TaskLines(halfway, hosts, rolling, none, nil)), &cli.ListFlags{}, clitest.Now))
	show("secret ls", secrets.SecretListing(api.Kind_KIND_SECRET, (*cli.Lines)(clitest.SecretLines([]*api.Secret{
		{Id: strings.Repeat("q", 25), Meta: clitest.Meta(clitest.Before(48 * time.Hour)), Name: "zz", Zones: []string{"pci", "default"},
			CurrentVersion: 3},
		{Id: strings.Repeat("r", 25), Meta: clitest.Meta(clitest.Before(5 * time.Second)), Name: "db", CurrentVersion: 1,
			Recipe: &api.SecretRecipe{}},
		{Id: strings.Repeat("s", 25), Meta: clitest.Meta(clitest.Before(5 * time.Second)), Name: "popular", CurrentVersion: 9},
	}, []*api.SecretUse{
		{SecretId: strings.Repeat("q", 25), Version: 2, Tasks: 1},
		{SecretId: strings.Repeat("q", 25), Version: 3, Current: true},
		{SecretId: strings.Repeat("r", 25), Version: 1, Current: true, Services: []string{"web"}, Tasks: 3},
		{SecretId: strings.Repeat("s", 25), Version: 8, Services: []string{"e", "a"}},
		{SecretId: strings.Repeat("s", 25), Version: 9, Services: []string{"a", "b", "c"}},
	}, nil)), clitest.Now))
	show("zone ls", zones.ZoneListing([]*api.Zone{{Id: strings.Repeat("z", 25), Meta: clitest.Meta(clitest.Before(time.Hour)), Name: "pci"}},
		nil, clitest.Now), "{{upper .Name}} {{json .}}")
	show("swarm token ls", cluster.TokenListing([]*api.Token{
		{Id: "aaa", Role: api.Role_ROLE_WORKER, ExpiresNs: clitest.Before(time.Minute), Meta: clitest.Meta(clitest.Before(time.Hour))},
		{Id: "bbb", Role: api.Role_ROLE_WORKER, ExpiresNs: clitest.Before(-time.Minute), UsesMax: 2, Uses: 2, Zone: "pci", Hostname: "w1",
			Cidr: "192.0.2.0/24"},
		{Id: "ccc", Role: api.Role_ROLE_MANAGER, ExpiresNs: clitest.Before(-time.Hour), RevokedNs: 1},
		{Id: "ddd", Role: api.Role_ROLE_MANAGER, ExpiresNs: clitest.Before(-time.Hour)},
	}, nil, clitest.Now))
	clitest.Golden(t, "tables.txt", out.Bytes())
}
