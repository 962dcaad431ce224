package production

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/internal/clients/finding"
)

var now = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func in(d time.Duration) int64 { return now.Add(d).UnixNano() }

func manager(id string) *api.Node {
	return &api.Node{Id: id, Hostname: id, Zone: "default", Role: api.Role_ROLE_MANAGER, DesiredRole: api.Role_ROLE_MANAGER,
		Availability: api.Availability_AVAILABILITY_DRAIN, Description: &api.NodeDescription{Version: "1"}}
}

// ready returns a cluster without differences.
func ready() facts {
	return facts{
		now: now, lastBackup: now.Add(-backupAgeMax),
		cluster: &api.Cluster{Autolock: true, BackupRecipients: []*api.BackupRecipient{{}}},
		nodes:   []*api.Node{manager("m1"), manager("m2"), manager("m3"), {Id: "w1", Role: api.Role_ROLE_WORKER, Zone: "prod"}},
		zones: []*api.Zone{{Name: "prod", HostNetworkForbidden: true, WaitForLostVolumes: true,
			TaskPolicy: &api.TaskPolicy{SecretEnvForbidden: true, LogForward: "tcp://logs.example:514"}}},
		tokens:    []*api.Token{{Id: "t", Role: api.Role_ROLE_WORKER, UsesMax: 1, ExpiresNs: in(tokenLifeMax)}},
		operators: []*api.Operator{{Name: "alice", Grants: []*api.Grant{{Role: "admin"}}, Keys: []*api.OperatorKey{{ExpiresNs: in(1)}}}},
	}
}

func TestEachDifferenceHasItsCommand(t *testing.T) {
	const revoke, mint = "token/t: swarm token revoke t", "managers: swarm join-token --uses 1 manager"
	const forward = "logs: zone update --log-forward tcp+tls://HOST:6514 ZONE"
	static := func(k *api.OperatorKey) func(*facts) {
		return func(f *facts) { k.Id, k.Static, f.operators[0].Keys = "k", true, append(f.operators[0].Keys, k) }
	}
	for name, c := range map[string]struct {
		change func(*facts)
		want   string
	}{
		"nothing":           {func(*facts) {}, ""},
		"one manager":       {func(f *facts) { f.nodes = f.nodes[2:] }, mint},
		"a demoted manager": {func(f *facts) { f.nodes[0].DesiredRole = api.Role_ROLE_WORKER }, mint},
		"four managers":     {func(f *facts) { f.nodes = append(f.nodes, manager("m4")) }, mint},
		"a paused manager": {func(f *facts) { f.nodes[1].Availability = api.Availability_AVAILABILITY_PAUSE },
			"manager-tasks/m2: node update --availability drain m2"},
		"the only node of its zone": {func(f *facts) { f.nodes[1].Zone, f.nodes[1].Availability = "lab", api.Availability_AVAILABILITY_ACTIVE },
			"manager-tasks/m2: swarm join-token --uses 1 --zone lab worker | ssh HOST warden setup worker"},
		"too few servers": {func(f *facts) {
			f.nodes, f.zones[0].DeployOnManagers = f.nodes[1:], true
			f.nodes[0].Zone, f.nodes[0].Availability = "prod", api.Availability_AVAILABILITY_ACTIVE
		}, "managers: swarm join-token --uses 1 --zone prod manager | ssh HOST warden setup server"},
		"no autolock":        {func(f *facts) { f.cluster.Autolock = false }, "autolock: swarm update --autolock=true"},
		"a long token":       {func(f *facts) { f.tokens[0].ExpiresNs++ }, revoke},
		"an endless token":   {func(f *facts) { f.tokens[0].ExpiresNs = 0 }, revoke},
		"a token for all":    {func(f *facts) { f.tokens[0].UsesMax = 0 }, revoke},
		"a token for two":    {func(f *facts) { f.tokens[0].UsesMax = 2 }, revoke},
		"a token with a use": {func(f *facts) { f.tokens[0].UsesMax, f.tokens[0].Uses = 2, 1 }, ""},
		"a revoked token":    {func(f *facts) { f.tokens[0].UsesMax, f.tokens[0].RevokedNs = 0, 1 }, ""},
		"a long invitation":  {func(f *facts) { f.tokens[0].OperatorId, f.tokens[0].ExpiresNs = "o", in(48*time.Hour) }, revoke},
		"the host's network": {func(f *facts) { f.zones[0].HostNetworkForbidden = false }, "host-network/prod: zone update --host-network forbid prod"},
		"empty databases":    {func(f *facts) { f.zones[0].WaitForLostVolumes = false }, "lost-volume/prod: zone update --lost-volume wait prod"},
		"secrets as variables": {func(f *facts) { f.zones[0].TaskPolicy.SecretEnvForbidden = false },
			"secret-env/prod: zone update --secret-env forbid prod"},
		"a standard capability":  {func(f *facts) { f.zones[0].TaskPolicy.CapabilityAdd = []string{"CHOWN"} }, ""},
		"an ordinary bind mount": {func(f *facts) { f.zones[0].TaskPolicy.BindMounts = []string{"/srv"} }, ""},
		"privileges": {func(f *facts) {
			p := f.zones[0].TaskPolicy
			p.CapabilityAdd, p.SetuidAllowed, p.BindMounts = []string{"SYS_ADMIN"}, true, []string{"/", "/var/lib/warden/a b"}
		}, "privileges/prod: zone update --cap-drop SYS_ADMIN --setuid forbid --bind-mount-rm / --bind-mount-rm '/var/lib/warden/a b' prod"},
		"the node's mounts": {func(f *facts) {
			f.zones[0].TaskPolicy.HostSysAllowed, f.zones[0].TaskPolicy.PropagationAllowed = true, true
		}, "privileges/prod: zone update --host-sys forbid --mount-propagation forbid prod"},
		"no admin":               {func(f *facts) { f.operators[0].Grants[0].Role = "auditor" }, "admin: operator invite NAME --role admin"},
		"a static key":           {static(&api.OperatorKey{ExpiresNs: in(1)}), "static-admin/alice: operator update alice --key-rm k"},
		"an expired key":         {static(&api.OperatorKey{ExpiresNs: in(0)}), ""},
		"an exported key":        {static(&api.OperatorKey{ExpiresNs: in(1), ParentId: "p"}), ""},
		"a key from OIDC":        {static(&api.OperatorKey{ExpiresNs: in(1), Oidc: &api.OIDCLogin{}}), ""},
		"only OIDC":              {func(f *facts) { f.operators[0].Keys[0].Oidc = &api.OIDCLogin{} }, "admin: operator invite NAME --role admin"},
		"an issuer without TLS":  {func(f *facts) { f.cluster.OidcIssuers = []*api.OIDCIssuer{{Name: "a", Url: "http://localhost"}} }, "oidc/a: oidc rm a"},
		"no backup key":          {func(f *facts) { f.cluster.BackupRecipients = nil }, "backup: backup key"},
		"no backup":              {func(f *facts) { f.lastBackup = time.Time{} }, "backup: backup create cluster.age"},
		"an old backup":          {func(f *facts) { f.lastBackup = f.lastBackup.Add(-1) }, "backup: backup create cluster.age"},
		"logs on the nodes":      {func(f *facts) { f.zones[0].TaskPolicy.LogForward = "" }, forward},
		"logs in the journal":    {func(f *facts) { f.zones[0].TaskPolicy.LogForward = "journald" }, forward},
		"logs of no worker":      {func(f *facts) { f.nodes[3].Zone = "lab" }, forward},
		"an admin without a key": {func(f *facts) { f.operators[0].Keys[0].ExpiresNs = in(0) }, "admin: operator invite NAME --role admin"},
		"two versions":           {func(f *facts) { f.nodes[0].Description.Version = "2" }, "versions: node ls"},
	} {
		f := ready()
		c.change(&f)
		var got []string
		found, _ := compare(f, nil)
		for _, d := range found {
			got = append(got, d.ID+": "+strings.TrimPrefix(d.Command, "wardenctl "))
		}
		if got := strings.Join(got, "\n"); got != c.want {
			t.Errorf("compare(%s) = %q, want %q", name, got, c.want)
		}
	}
}

func TestAcceptNamesOneDifferenceOrOneCheck(t *testing.T) {
	f := ready()
	f.zones = append(f.zones, &api.Zone{Name: "lab"}, &api.Zone{Name: "lab2"})
	accepted := []string{"lost-volume", "secret-env", "host-network/lab"}
	var open []string
	found, _ := compare(f, accepted)
	for _, d := range found {
		if !d.Accepted {
			open = append(open, d.ID)
		}
	}
	if want := []string{"host-network/lab2"}; !slices.Equal(open, want) {
		t.Errorf("the differences that %q leaves = %q, want %q", accepted, open, want)
	}
	if err := CheckAccepted(accepted); err != nil {
		t.Errorf("CheckAccepted(%q) = %v", accepted, err)
	}
	if err := CheckAccepted([]string{"tokens"}); err == nil || !strings.Contains(err.Error(), "autolock, keys-on-host, token,") {
		t.Errorf("CheckAccepted(tokens) = %v, want a refusal that lists the checks", err)
	}
}

func TestServersPassOnlyAsAStatedChoice(t *testing.T) {
	ids := func(all []*difference) string {
		var ids []string
		for _, d := range unaccepted(all) {
			ids = append(ids, d.ID)
		}
		return strings.Join(ids, " ")
	}
	for _, c := range []struct {
		servers      int
		allowed      bool
		found, notes string
	}{
		{1, true, "", "one-server deploy-on-managers/prod"},
		{2, true, "managers", "deploy-on-managers/prod"},
		{3, true, "", "deploy-on-managers/prod"},
		{1, false, "managers manager-tasks/m1 logs", "manager-root"},
	} {
		f := ready()
		f.nodes, f.zones[0].DeployOnManagers = f.nodes[:c.servers], c.allowed
		for _, n := range f.nodes {
			n.Zone, n.Availability, n.Description.Executor = "prod", api.Availability_AVAILABILITY_ACTIVE, "process"
		}
		found, notes := compare(f, []string{"unchecked"})
		if ids(found) != c.found || ids(notes) != c.notes {
			t.Errorf("compare(%d servers, allowed: %v) = %q, %q, want %q, %q", c.servers, c.allowed, ids(found), ids(notes), c.found, c.notes)
		}
		for _, d := range found {
			if strings.Contains(d.Command, "drain") {
				t.Errorf("compare(%d servers) offers %q, want no drain in a cluster without workers", c.servers, d.Command)
			}
		}
	}
}

func TestTheOldRecordOfAManagerCallsForNoFifthManager(t *testing.T) {
	f := ready()
	old := api.Clone(f.nodes[0])
	f.nodes = append(f.nodes, old)
	for want, found := range map[bool]finding.List{true: nil, false: {finding.ManagerReplaced.New(old, "new", "name", "")}} {
		f.status = &api.StatusReply{Findings: found}
		all, _ := compare(f, nil)
		if got := slices.ContainsFunc(all, func(d *difference) bool { return d.ID == "managers" }); got != want {
			t.Errorf("compare(four managers, the findings %v) asks for another manager = %t, want %t", found, got, want)
		}
	}
}

func TestSealingIsOnlyNoted(t *testing.T) {
	f := ready()
	f.nodes[0].Description.Seal = &api.KeySeal{Sealed: true}
	f.nodes[3].Hostname = "w"
	f.nodes = append(f.nodes, slices.Repeat(f.nodes[3:], 999)...)
	found, notes := compare(f, []string{"unchecked"})
	if notes = unaccepted(notes); len(found) != 0 || len(notes) != 2 {
		t.Fatalf("compare(unsealed workers) = %v and the notes %v, want only two notes", found, notes)
	}
	for i, want := range []string{"to a TPM: m1", "their keys: w, w, w, w, w and 995 more."} {
		if !strings.Contains(notes[i].Text, want) {
			t.Errorf("note %d = %q, want %q in it", i, notes[i].Text, want)
		}
	}
}
