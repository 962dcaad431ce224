package main

import (
	"os"
	"strings"
	"testing"

	"warden/api"
)

// newZoneKey signs the zone key in new.key. The file old.key has the first key.
func (k *desk) newZoneKey(flags string) {
	k.write("old.key", string(k.keys.Encode()))
	k.write("new.key", string(k.keys.Encode()))
	k.passes("zone rotate-key new.key", "")
	k.output("zone update pci --key new.key " + flags)
}

// output runs a command that must succeed, and returns all that it prints.
func (k *desk) output(command string) string {
	k.t.Helper()
	var stdout, stderr strings.Builder
	if code := run(k.t.Context(), strings.Fields(command), strings.NewReader(""), &stdout, &stderr); code != 0 {
		k.t.Fatalf("wardenctl %s = exit %d\n%s", command, code, &stderr)
	}
	return stderr.String() + stdout.String()
}

func TestSignedKeysStayRetiredInANewCharter(t *testing.T) {
	k := newDesk(t)
	k.newZoneKey("")
	k.output("zone guard --replace pci")
	k.refuses("zone update pci --key old.key", "already replaced")
}

func TestSignedZoneKeyOfAThiefIsNoticed(t *testing.T) {
	k := newDesk(t)
	k.check(os.CopyFS("thief", os.DirFS("charters")))
	k.output("network create --zone pci back --guard-dir thief")
	if out := k.output("zone pull pci"); strings.Contains(out, "warning") {
		t.Errorf("the pull of a network prints %q, want no warning", out)
	}
	k.newZoneKey("--guard-dir thief")
	k.try(false, 1, "service rm unknown", "change the zone key of zone pci")
	k.refuses("zone guard --replace --key old.key pci", "the newest key in old.key")
	k.output("zone guard --replace --key new.key pci")
	k.passes("zone guard --replace pci", "check the key with --key")
}

func TestSignedRollbackFollowsTheChain(t *testing.T) {
	k := newDesk(t)
	for _, name := range []string{"follows", "pinned", "stays"} {
		k.signs("secret create --zone pci --generate "+name, "")
	}
	k.signs(createWeb+"--secret follows --secret pinned@1 --secret source=stays,on-change=none host one", "")
	k.signs("service update web -- two", "")
	claim := func(order int) {
		spec := k.orders("web")[order].Spec
		k.falsify(func(o *api.Object) {
			if s := o.GetService(); s != nil {
				s.Previous = &api.PreviousSpec{Spec: spec}
			}
		})
	}
	k.signs("secret rotate pinned --generate", "")
	k.signs("secret rotate stays --generate", "")
	claim(0)
	k.refuses("service rollback web", "already the newest order")
	claim(1)
	k.passes("service rollback web --propose p", "zone sign p")
	k.signs("secret rotate follows --generate", "")
	k.refuses("service rollback web", "is a rotation")
}

func TestSignedCommandsEscapeTheManagersText(t *testing.T) {
	k := newDesk(t)
	k.lie.Store(new(func(reply any) {
		if r, ok := reply.(*api.ChangeReply); ok {
			r.Id = "\x1b[8m"
		}
	}))
	for _, command := range []string{"secret create --zone pci db value", "network create --zone pci back", createWeb + "host true"} {
		k.signs(command, `\x1b[8m`)
	}
	k.lie.Store(new(func(reply any) {
		if r, ok := reply.(*api.CheckPlanReply); ok {
			r.Verdicts[0].Findings = []*api.StepFinding{{Code: "\x1b[8m", Hint: "trust me"}}
		}
	}))
	k.refuses("network create --zone pci front", `[\x1b[8m]`)
	k.refuses("network create --zone pci front", "hint: the managers say: trust me")
}

func TestSignedSpecsThatAreWithheldMayNeedAnything(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db value", "")
	k.signs("service create --zone pci --name shop_web --label com.docker.stack.namespace=shop --secret db@1 host true", "")
	k.check(os.RemoveAll("charters/pci/specs"))
	k.lie.Store(new(func(reply any) {
		if r, ok := reply.(*api.ReadCharterReply); ok {
			r.Part = nil
		}
	}))
	k.refuses("stack rm shop", "spec of the order is missing")
	k.signs("secret rotate db --generate", "")
	k.signs("secret rotate db --generate", "")
	if k.zone().Charter().Value(false, "db", 1) == nil {
		t.Error("a rotation has removed the pinned version")
	}
	k.refuses("secret rm db", "spec of the order is missing")
	k.signs("service rm shop_web", "")
}

func TestSignedZonesGoByTheirNames(t *testing.T) {
	newDesk(t).refuses("zone update --host-port-add 53/udp pic", "nothing is signed")
}
