package adversary

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
	"warden/test/testcluster"
)

// readChain returns the entries that the manager has.
func (s *siege) readChain(t *testing.T) []*api.SignedEntry {
	reply, err := api.NewControlClient(s.dialManager(t)).ReadCharter(t.Context(), &api.ReadCharterRequest{Zone: zoneName})
	check(t, err)
	return reply.Part.Entries
}

// charterAt returns the charter after the first n entries.
func (s *siege) charterAt(t *testing.T, n int) *guard.Charter {
	c := guard.New(zoneName)
	for _, entry := range s.chain[:n] {
		check(t, c.Append(entry))
	}
	return c
}

// nextEntry returns an entry that continues the chain, signed with the keys.
func (s *siege) nextEntry(t *testing.T, change func(*guard.Draft), keys ...ssh.Signer) *api.CharterPart {
	d := s.charterAt(t, len(s.chain)).Draft()
	change(d)
	p, err := d.Propose(time.Now())
	check(t, err)
	for _, key := range keys {
		check(t, guard.Sign(p.Entry, key))
	}
	return &api.CharterPart{Entries: []*api.SignedEntry{p.Entry}, Specs: p.Specs}
}

// forgesEntries tries to list an order without the signer's key.
func (s *siege) forgesEntries(t *testing.T) {
	own := guardtest.New(t, zoneName)
	backdoor := own.Spec("backdoor", "sleep", "666")
	own.Order(backdoor)
	list := func(d *guard.Draft) {
		_, err := d.AddOrder(backdoor)
		check(t, err)
	}
	borrowed := s.nextEntry(t, list)
	borrowed.Entries[0].Signatures = s.chain[len(s.chain)-1].Signatures
	for name, part := range map[string]*api.CharterPart{
		"no signature":                   s.nextEntry(t, list),
		"the signature of another entry": borrowed,
		"the attacker as the new owner":  s.nextEntry(t, func(d *guard.Draft) { d.SetRules(own.Charter.Rules()); list(d) }, own.Signer),
		"the attacker's own chain":       own.Part(0),
	} {
		_, err := s.victims[s.w1].Charter(t.Context(), part)
		t.Logf("%s: %v", name, err)
		task := s.copyOf(t, "web")
		if task.ServiceName, task.Spec = backdoor.Name, backdoor.Task; s.starts(t, task, "does not list") {
			t.Errorf("the node obeys an entry with %s", name)
		}
	}
}

// showsDifferentChains gives w2 an entry that the signer has signed in a second copy of the folder.
// w1 gets the entry that the signer then signs under the same number.
func (s *siege) showsDifferentChains(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(s.dir, "signer"))
	check(t, err)
	key, err := ssh.ParsePrivateKey(text)
	check(t, err)
	_, err = s.victims[s.w2].Charter(t.Context(), s.nextEntry(t, func(d *guard.Draft) { d.AddNetwork(&api.NetworkLine{Name: "one"}) }, key))
	check(t, err)
	s.retreat()
	s.m.Start()
	testcluster.AwaitSuccess(t, s.m, "node", "ls")
	s.sign(t, "network create --zone pci other")
	want := regexp.MustCompile(`(?s)w1 [^\n]*current.*w2 [^\n]*other branch`)
	testcluster.Await(t, patience, func() error {
		if out, stderr, code := s.signAt(t, s.m.Socket(), "zone verify", zoneName); code == 0 || !want.MatchString(out) {
			return fmt.Errorf("zone verify: exit code %d\n%s%s", code, out, stderr)
		}
		return nil
	})
	testcluster.AwaitOutput(t, s.m, `w1.*refused`, "status")
}
