package stack

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/guard/deploy"
	"warden/test/guardtest"
)

// A manager of an older release finds nothing wrong with fields that it does not know, so the plan
// must not leave them to the managers' check.
func TestSettingsThatOlderManagersWouldIgnore(t *testing.T) {
	w := newWorldAt(t, warden.GuardVersion)
	w.before = func(_ string, request any) error {
		r, _ := request.(*api.CheckPlanRequest)
		for _, step := range r.GetSteps() {
			if spec := step.GetCreateService().GetSpec(); spec != nil && spec.Name != "app_plain" {
				t.Errorf("the managers are asked about service %s", spec.Name)
			}
		}
		return nil
	}
	same(t, "the problems", problemsOf(w.plan(`services:
  a: {image: registry.test/app, logging: {driver: journald}}
  b: {image: registry.test/app, volumes: ["local:/a", "share:/b", "share:/c"]}
  c: {image: registry.test/app, secrets: [{source: key, x-warden: {env: KEY}}]}
  d: {image: registry.test/app, x-warden: {identity: true, identity_audiences: [vault]}}
  plain: {image: registry.test/app, volumes: ["local:/a"], secrets: [key]}
volumes:
  local:
  share: {driver_opts: {type: nfs, device: ":/up", o: "addr=nas.example"}}
secrets:
  key: {environment: PASSWORD}`, Options{})), `
2 services.a.logging [unsupported] older managers would ignore the log driver
3 services.b.volumes[1] [unsupported] older managers would ignore the network share and use a local volume
4 services.c.secrets[0] [unsupported] older managers would ignore the secret's environment variable
5 services.d.x-warden [unsupported] older managers would ignore the audiences of the identity`)
}

func TestOptionsThatOlderManagersLack(t *testing.T) {
	same(t, "the problems", problemsOf(newWorldAt(t, warden.NewOptionsVersion-1).plan(`services:
  a:
    image: registry.test/app
    logging: {driver: syslog, options: {syslog-address: "tcp+lf://logs"}}
    volumes: ["local:/a", "share:/b", "share:/c"]
volumes:
  local:
  share: {driver_opts: {type: nfs, device: ":/up", o: "addr=nas.example,xprtsec=tls"}}`, Options{})), `
4 services.a.logging [unsupported] older managers do not support +lf in a destination of logs
5 services.a.volumes[1] [unsupported] older managers do not support the share's option "xprtsec=tls"
5 services.a.volumes[2] [unsupported] older managers do not support the share's option "xprtsec=tls"`)
}

func TestTheManagersVersionOnlyRefusesSettingsOfAGuardedStack(t *testing.T) {
	file := "name: app\nservices: {a: {image: registry.test/a@sha256:" + strings.Repeat("a", 64) + ", tmpfs: '/t:uid=7'}}"
	for version, refused := range map[uint32]bool{warden.GuardVersion: true, warden.ApplyVersion: false} {
		edit := deploy.New(signedZone{guardtest.New(t, "pci").Charter}, "")
		p := newWorldAt(t, version).plan(file, Options{Guarded: edit, Resolve: ResolveNever})
		if got := problemsOf(p); strings.Contains(got, "older managers would ignore the owner") != refused || (got != "") != refused {
			t.Errorf("the problems at apply version %d =\n%s\nwant the owner refused: %t", version, got, refused)
		}
		if spec := p.services[0].spec; spec.EarlyPeers || spec.Task.Mounts[0].TmpfsUid != 7 {
			t.Errorf("the spec at apply version %d = %v, want the owner 7 and no early peers", version, spec)
		}
	}
}

// Early peers are on by default if the cluster supports them. Asking for them on an older cluster
// is refused, in a guarded zone too.
func TestEarlyPeers(t *testing.T) {
	for _, c := range []struct {
		key           string
		version       uint32
		guarded       bool
		want, refused bool
	}{
		{"", warden.ApplyVersion, false, true, false},
		{"", warden.EarlyPeersVersion - 1, false, false, false},
		{"early_peers: false", warden.ApplyVersion, false, false, false},
		{"early_peers: true", warden.ApplyVersion, true, true, false},
		{"early_peers: true", warden.EarlyPeersVersion - 1, true, true, true},
		{"early_peers: true", warden.EarlyPeersVersion - 1, false, true, true},
	} {
		opt := Options{Resolve: ResolveNever}
		if c.guarded {
			opt.Guarded = deploy.New(signedZone{guardtest.New(t, "pci").Charter}, "")
		}
		p := newWorldAt(t, c.version).plan("name: app\nservices: {a: {image: registry.test/a@sha256:"+strings.Repeat("a", 64)+
			", x-warden: {"+c.key+"}}}", opt)
		got := problemsOf(p)
		if p.services[0].spec.EarlyPeers != c.want || strings.Contains(got, "older managers would ignore early peers") != c.refused {
			t.Errorf("the plan for %+v has the spec %v and the problems\n%s", c, p.services[0].spec, got)
		}
	}
}
