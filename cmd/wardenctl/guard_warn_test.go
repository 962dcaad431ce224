package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/guard"
	"warden/guard/signer"
	"warden/store"
	"warden/store/storetest"
	"warden/test/guardtest"
)

// notes returns the notes of the manager's status.
func (k *desk) notes() string {
	d, err := new(cli.Run).Connect()
	k.check(err)
	defer d.Close()
	reply, err := d.Control.Status(k.t.Context(), &api.StatusRequest{})
	k.check(err)
	return strings.Join(reply.Notes, "\n")
}

// warns checks whether status, zone charter and zone verify have the text.
func (k *desk) warns(want bool, text string) {
	k.t.Helper()
	var verified strings.Builder
	run(k.t.Context(), strings.Fields("zone verify pci"), strings.NewReader(""), &verified, &verified)
	for command, out := range map[string]string{"status": k.notes(), "zone charter": k.output("zone charter pci"), "zone verify": verified.String()} {
		if strings.Contains(out, text) != want {
			k.t.Errorf("%s prints %q, want %q: %t", command, out, text, want)
		}
	}
}

func TestSignedRecipeForTwoPeopleNeedsBoth(t *testing.T) {
	page, err := os.ReadFile("../../docs/secure/guarded-zones.md")
	k := newDesk(t)
	k.check(err)
	_, recipe, _ := strings.Cut(string(page), "alice$ wardenctl ")
	recipe, rest, _ := strings.Cut(recipe, "\n")
	if before, _, _ := strings.Cut(rest, "bob$ wardenctl zone verify"); !strings.Contains(before, "bob$ git -C charters pull") {
		t.Error("Bob verifies before he pulls the folder, so the nodes are ahead")
	}
	bob := guardtest.KeyFile(t, "bob")
	k.check(os.Symlink(bob+".pub", "bob.pub"))
	for _, name := range []string{"spare.pub", "carol.pub"} {
		k.write(name, string(ssh.MarshalAuthorizedKey(guardtest.NewSigner(t).PublicKey())))
	}
	const alone = "one owner can lower that threshold"
	k.signs("zone update --owner-add spare.pub pci", "")
	k.warns(false, alone)
	k.passes("zone update --deployer-add bob.pub --deployer-threshold 2 --propose p pci", alone)
	k.signs("zone sign --yes p", alone)
	k.warns(true, alone)

	k.signs(recipe, "counts keys, not people")
	k.warns(false, alone)
	k.refuses("zone update --deployer-threshold 1 pci", "1 more owner must sign")
	k.refuses("network create --zone pci back", "1 more deployer must sign")
	if owners := k.zone().Charter().Rules().Owners.Keys; len(owners) != 3 || strings.Contains(signer.Names(owners...), "spare") {
		t.Errorf("the owners after the recipe = %s, want three, and no spare key", signer.Names(owners...))
	}
	k.passes("network create --zone pci back --propose q", "")
	k.signs("zone sign --yes q --sign-key "+bob, "created network back")
	if out := k.output("zone guard --replace pci"); !strings.Contains(out, "--owner-threshold 2 --deployer-threshold 2") {
		t.Errorf("zone guard --replace prints %q, want a warning of the lower thresholds", out)
	}
}

func TestSignedSecretsOfAReplacedKeyAreNamed(t *testing.T) {
	const newest, older = "a thief of that key knows them: ", "tasks can still get them: "
	k := newDesk(t)
	k.signs("secret create --zone pci db --generate", "")
	k.signs("secret create --zone pci api --generate", "")
	k.signs("config create --zone pci site charters/pci/.gitignore", "")
	k.warns(false, "replaced zone key")
	k.write("new.key", string(k.keys.Encode()))
	k.passes("zone rotate-key new.key", "")
	k.signs("zone update pci --key new.key", newest+"api, db;")
	k.warns(true, newest+"api, db;")
	k.signs("secret rotate db --generate", "")
	k.output("zone guard --replace --key new.key pci")
	k.warns(true, newest+"api;")
	k.warns(true, older+"db@1;")
	k.signs("secret rotate api --generate", "")
	k.warns(false, newest)
	k.signs("zone tidy pci", "")
	k.warns(false, "replaced zone key")
}

func TestSignedVerifyRemembersAnUnsignedKey(t *testing.T) {
	for _, flags := range []string{"", "--new pci"} {
		k := newDesk(t)
		warns := func(want bool) {
			t.Helper()
			var out strings.Builder
			run(t.Context(), strings.Fields("zone verify pci"), strings.NewReader(""), &out, &out)
			if strings.Contains(out.String(), "a newer key on this machine") != want {
				t.Errorf("zone verify around zone rotate-key %s prints %q, want a warning: %t", flags, &out, want)
			}
		}
		if flags == "" {
			k.write("new.key", string(k.keys.Encode()))
		}
		warns(false)
		k.passes("zone rotate-key new.key "+flags, "warns on this machine")
		warns(true)
		k.signs("zone update pci --key new.key", "")
		warns(false)
		k.passes("zone rotate-key --new other other.key", "nothing will remind you")
	}
}

// An owner's key file may lack the key that another owner has signed.
func TestSignedVerifyRemembersAKeyInAnOutdatedFile(t *testing.T) {
	k := newDesk(t)
	k.newZoneKey("")
	k.passes("zone rotate-key old.key", "warns on this machine")
	k.refuses("zone verify pci", "a newer key on this machine")
}

// removeNode adds a node to zone pci, and removes it.
func (k *desk) removeNode(compromised bool) {
	k.addNode()
	nodes := k.store.View().Nodes()
	n := nodes[slices.IndexFunc(nodes, func(n *api.Node) bool { return n.Zone == "pci" })]
	removal := &api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, Compromised: compromised}
	storetest.Propose(k.t, k.store, store.Put(removal, 0), store.Delete(n))
}

func (k *desk) stolen(want bool) {
	k.t.Helper()
	if notes := k.notes(); strings.Contains(notes, "the key of zone pci ") != want {
		k.t.Errorf("the notes of status = %q, want a stolen key: %t", notes, want)
	}
}

func TestSignedStatusSaysThatTheKeyIsStolen(t *testing.T) {
	k := newDesk(t)
	lasts := func(stolen bool) {
		t.Helper()
		k.stolen(stolen)
		for range 2 {
			k.output("zone guard --replace pci")
			k.stolen(stolen)
			k.output("zone update --host-port-add 53/udp pci")
			k.output("zone update --host-port-rm 53/udp pci")
			k.stolen(stolen)
		}
	}
	k.removeNode(false)
	lasts(false)
	k.removeNode(true)
	lasts(true)
	k.check(os.CopyFS("earlier", os.DirFS("charters")))
	k.newZoneKey("")
	lasts(false)

	// An earlier folder brings the stolen key back.
	k.output("zone guard --replace --guard-dir earlier pci")
	k.stolen(true)
}

func TestSignedStatusKnowsOfATheftThatIsNoticedAfterANewChain(t *testing.T) {
	k := newDesk(t)
	k.removeNode(false)
	k.output("zone guard --replace pci")
	late := api.Clone(k.store.View().Tombstones()[0])
	late.Compromised = true
	storetest.Propose(t, k.store, store.Put(late, late.Meta.Version))
	k.stolen(true)
}

// After a restore, the managers may get a key long after the nodes got it.
func TestSignedStatusKnowsOfATheftBeforeThePush(t *testing.T) {
	for age, want := range map[time.Duration]bool{time.Hour: true, time.Minute: false} {
		k := newDesk(t)
		k.removeNode(true)
		keys, err := k.keys.Rotated()
		k.check(err)
		rules := api.Clone(k.zone().Charter().Rules())
		rules.Key = keys.Public()
		k.signsAt(-age, func(d *guard.Draft) { d.SetRules(rules) })
		k.upload()
		k.stolen(want)
	}
}

func TestSignedStatusIgnoresATheftBeforeTheZoneWasGuarded(t *testing.T) {
	k := newDesk(t)
	k.serve(filepath.Join(t.TempDir(), "s"), store.Wrap(storetest.Zone("pci")))
	k.removeNode(true)
	for _, token := range k.store.View().Tokens() {
		storetest.Propose(t, k.store, store.Delete(token))
	}
	k.upload()
	k.stolen(false)
	k.output("zone guard --replace pci")
	k.stolen(false)
}

func TestSignedChartersStayOffOtherClusters(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db --generate", "")
	k.serve(filepath.Join(t.TempDir(), "s"))
	k.passes("service create --name open host true", "")
	k.passes("config create site charters/pci/.gitignore", "")
	for _, command := range []string{
		"service update --force open", "config rotate site charters/pci/entries/00000001",
		"service rm open", "stack rm shop", "secret rm db",
	} {
		var out strings.Builder
		run(t.Context(), strings.Fields(command), strings.NewReader(""), &out, &out)
		if k.store.View().Zone("pci") != nil {
			t.Fatalf("wardenctl %s has uploaded the charter:\n%s", command, &out)
		}
	}
	if out := k.output("zone guard --replace pci"); !strings.Contains(out, "check that this is the right cluster") {
		t.Errorf("zone guard --replace on another cluster prints %q, want a warning", out)
	}
}

// asDeployer moves the zone to a cluster in which the desk's user has only the role deployer. It
// returns the flag with which a command runs as an admin.
func (k *desk) asDeployer() (admin string) {
	o := &api.Operator{Id: warden.NewID(), Meta: &api.Meta{Version: 1}, Name: "dana",
		Grants: []*api.Grant{{Role: "deployer", Zones: []string{"pci"}}},
		Keys:   []*api.OperatorKey{{Id: warden.NewID(), Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	k.serve(filepath.Join(k.t.TempDir(), "s"), store.Wrap(storetest.Zone("pci")), store.Wrap(o))
	k.passes("zone push pci", "")
	admin = " --host " + os.Getenv("WARDEN_HOST")
	k.listen(filepath.Join(k.t.TempDir(), "s"), &api.Actor{Kind: "operator", Id: o.Id, Name: o.Name, KeyId: o.Keys[0].Id})
	return admin
}

func TestSignedEntriesCanBePushedByTheirSigner(t *testing.T) {
	const needsAdmin = "you need the role admin"
	k := newDesk(t)
	admin := k.asDeployer()
	k.refuses("zone update --host-port-add 53/udp pci", needsAdmin)
	k.passes("zone update --cap-add NET_RAW --propose p pci", "")
	k.refuses("zone sign --yes p", needsAdmin)
	k.refuses("zone guard --replace pci", needsAdmin)
	k.refuses("zone guard --key-out other.key other", needsAdmin)
	k.signs("zone update --address-pool-add 172.20.0.0/16 pci", "")

	// An entry that the managers lack has two ways out.
	stuck := func() {
		t.Helper()
		k.fails.Store("PushCharter")
		k.try(false, 1, "zone update --host-port-add 53/udp pci"+admin, "")
		k.fails.Store("")
		k.refuses("network create --zone pci back", "sign the reverse change")
		k.refuses("zone push pci", "sign the reverse change")
	}
	stuck()
	k.signs("zone update --host-port-rm 53/udp pci", "")
	stuck()
	k.passes("zone push pci"+admin, "")
	k.signs("network create --zone pci back", "")

	many := "zone update pci" + admin
	for port := range warden.HostPortsMax {
		many += " --host-port-add " + strconv.Itoa(1000+port)
	}
	k.refuses(many, "host ports; the limit is")
}

// tokenAgent is an ssh-agent with one FIDO key.
type tokenAgent struct {
	agent.Agent
	key ssh.Signer
}

func (a tokenAgent) List() ([]*agent.Key, error) {
	return []*agent.Key{{Format: a.key.PublicKey().Type(), Blob: a.key.PublicKey().Marshal()}}, nil
}

func (a tokenAgent) Sign(_ ssh.PublicKey, data []byte) (*ssh.Signature, error) {
	return a.key.Sign(nil, data)
}

// plugIn serves the key from a new agent, and writes the public key to token.pub.
func (k *desk) plugIn(key ssh.Signer) {
	k.write("token.pub", string(ssh.MarshalAuthorizedKey(key.PublicKey())))
	l, err := net.Listen("unix", filepath.Join(k.t.TempDir(), "s"))
	k.check(err)
	context.AfterFunc(k.t.Context(), func() { l.Close() })
	go func() { // ends with the test
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			agent.ServeAgent(tokenAgent{key: key}, conn)
			conn.Close()
		}
	}()
	k.t.Setenv("SSH_AUTH_SOCK", l.Addr().String())
}

func TestSignedWithAFIDOToken(t *testing.T) {
	k := newDesk(t)
	k.plugIn(guardtest.NewToken(t, false))
	k.signs("zone update --owner-add token.pub pci", "`-O no-touch-required` cannot sign")
	k.refuses("zone update --host-port-add 53/udp --sign-key token.pub pci", "has signed without a touch")
	k.plugIn(guardtest.NewToken(t, true))
	k.signs("zone update --deployer-add token.pub pci", "count only with a touch")
	k.signs("network create --zone pci back --sign-key token.pub", "Touch your FIDO token")
	if out := k.output("zone update --host-port-add 53/udp pci"); strings.Contains(out, "FIDO") {
		t.Errorf("a change without a token prints %q, want nothing about tokens", out)
	}
}

func TestSignedEgressListWarnsOfTheHostNetwork(t *testing.T) {
	k := newDesk(t)
	k.output("zone update --protect agent --host-network allow pci")
	for _, service := range []string{"--name onhost", "--name agent", "--name own --network bridge"} {
		k.output("service create --zone pci " + service + " host true")
	}
	out := k.output("zone update --egress listed pci")
	k.output("zone update --protect probe pci")
	k.refuses("service create --zone pci --name probe host true", "zone update --protect probe --host-network allow pci")
	if !strings.Contains(out, "service onhost cannot start new tasks") || strings.Count(out, "does not limit the running tasks") != 1 ||
		!strings.Contains(out, "does not limit the running tasks of service onhost") {
		t.Errorf("zone update --egress listed prints %q, want warnings about service onhost alone", out)
	}
}

func TestSignedTidySaysThatTheKeyIsMissing(t *testing.T) {
	k := newDesk(t)
	k.output("zone update --protect agent pci")
	k.output("service create --zone pci --name agent host true")
	k.output("service update --env-add A=b agent")
	k.refuses("zone tidy --force --sign-key typo pci", "typo")
	k.signs("zone tidy --force pci", "")
}

// A deployer can sign in a zone with an egress list. The managers' list of all zones omits the
// egress entries, and wardenctl must not take that for a changed policy.
func TestSignedByADeployerInAZoneWithAnEgressList(t *testing.T) {
	k := newDesk(t)
	admin := k.asDeployer()
	k.signs("zone update --egress-add 10.1.2.3 pci"+admin, "")
	k.signs("network create --zone pci back", "")
}

func TestGuardingAHardenedZone(t *testing.T) {
	k := newDesk(t)
	k.output("zone create --hardened --cap-drop KILL --host-port 53/udp a")
	out := k.output("zone guard --address-pool 10.192.0.0/12 --key-out a.key a")
	for _, want := range []string{"zone a loses: ", "host-network forbid", "secret-env forbid", "KILL", "53/udp", "add --hardened"} {
		if !strings.Contains(out, want) {
			t.Errorf("zone guard prints %q, want %q", out, want)
		}
	}
	k.output("zone create --hardened --exec forbid existing")
	for _, name := range []string{"existing", "fresh"} {
		out := k.output("zone guard --hardened --address-pool 10.192.0.0/12 --key-out " + name + ".key " + name)
		z := k.store.View().Zone(name)
		if strings.Contains(out, "loses") || !z.HostNetworkForbidden || !z.WaitForLostVolumes || !z.TaskPolicy.GetSecretEnvForbidden() {
			t.Errorf("zone guard --hardened = %v and %q, want a hardened zone and no loss", z, out)
		}
	}
	k.refuses("zone guard --replace --hardened pci", "--replace keeps")
}
