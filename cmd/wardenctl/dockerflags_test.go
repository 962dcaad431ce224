package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/servicespec"
)

// flagsOfDocker lists the flags of docker/cli 29.10, including those that its help hides from older
// engines. A short form follows "/", and "!" marks a flag that needs no value.
var flagsOfDocker = map[string]string{
	"service create": serviceFlagsOfDocker + `config constraint container-label dns dns-option dns-search env-file env/e generic-resource group host
		label/l mode mount name network placement-pref publish/p secret sysctl ulimit`,
	"service update": serviceFlagsOfDocker + `args config-add config-rm constraint-add constraint-rm container-label-add container-label-rm dns-add
		dns-option-add dns-option-rm dns-rm dns-search-add dns-search-rm env-add env-rm force! generic-resource-add generic-resource-rm group-add
		group-rm host-add host-rm image label-add label-rm mount-add mount-rm network-add network-rm placement-pref-add placement-pref-rm publish-add
		publish-rm rollback! secret-add secret-rm sysctl-add sysctl-rm ulimit-add ulimit-rm`,
	"service rollback": "detach/d! quiet/q!",
	"service logs":     "details! follow/f! no-resolve! no-task-ids! no-trunc! raw! since tail/n timestamps/t!",
	"secret create":    "driver/d label/l template-driver",
	"config create":    "label/l template-driver",
	"node update":      "availability label-add label-rm role",
	"network create": `attachable! aux-address config-from config-only! driver/d gateway ingress! internal! ip-range ipam-driver ipam-opt ipv4! ipv6!
		label opt/o scope subnet`,
	"swarm init": clusterFlagsOfDocker + `advertise-addr availability data-path-addr data-path-port default-addr-pool default-addr-pool-mask-length
		force-new-cluster! listen-addr`,
	"swarm join":   "advertise-addr availability data-path-addr listen-addr token",
	"swarm update": clusterFlagsOfDocker,
}

const (
	serviceFlagsOfDocker = `cap-add cap-drop credential-spec detach/d! endpoint-mode entrypoint health-cmd health-interval health-retries
		health-start-interval health-start-period health-timeout hostname init! isolation limit-cpu limit-memory limit-pids log-driver log-opt
		max-concurrent memory-swap memory-swappiness no-healthcheck! no-resolve-image! oom-score-adj quiet/q! read-only! replicas replicas-max-per-node
		reserve-cpu reserve-memory restart-condition restart-delay restart-max-attempts restart-window rollback-delay rollback-failure-action
		rollback-max-failure-ratio rollback-monitor rollback-order rollback-parallelism stop-grace-period stop-signal tty/t! update-delay
		update-failure-action update-max-failure-ratio update-monitor update-order update-parallelism user/u with-registry-auth! workdir/w `
	clusterFlagsOfDocker = "autolock! cert-expiry dispatcher-heartbeat external-ca max-snapshots snapshot-interval task-history-limit "
)

func TestEveryFlagOfDockerIsKnown(t *testing.T) {
	root := newRoot(cli.New(nil, io.Discard, nil))
	for path, flags := range flagsOfDocker {
		cmd, _, _ := root.Find(strings.Fields(path))
		for word := range strings.FieldsSeq(flags) {
			word, isSwitch := strings.CutSuffix(word, "!")
			name, short, _ := strings.Cut(word, "/")
			if f := cmd.Flags().Lookup(name); f == nil || short != "" && f.Shorthand != short || isSwitch != (f.NoOptDefVal != "") {
				t.Errorf("%s --%s = %+v, want a flag with the short form %q that needs no value: %v", path, name, f, short, isSwitch)
			}
		}
	}
}

func TestRefusedFlagsAreExplained(t *testing.T) {
	manual, err := os.ReadFile("../../docs/reference/docker-options.md")
	if err != nil {
		t.Fatal(err)
	}
	ctl := func(path string, args ...string) (int, string) {
		var out bytes.Buffer
		exit := run(t.Context(), append(strings.Fields(path), args...), strings.NewReader(""), &out, &out)
		return exit, out.String()
	}
	for path, flags := range dockerFlags {
		_, help := ctl(path, "--help")
		for _, f := range flags {
			want := "wardenctl: error: --" + f.name + " is refused: " + f.reason + " [usage]\nwardenctl: hint: " + f.hint + "\n"
			if exit, out := ctl(path, "--"+f.name+"=CANARY"); exit != ui.ExitUsage || out != want || f.reason == "" || f.hint == "" {
				t.Errorf("%s --%s = %d %q, want %d %q", path, f.name, exit, out, ui.ExitUsage, want)
			}
			if strings.Contains(help, "  --"+f.name+" ") || strings.Contains(help, ", --"+f.name+" value") {
				t.Errorf("%s --help lists the refused flag --%s", path, f.name)
			}
			if !bytes.Contains(manual, []byte("`--"+f.name+"`")) {
				t.Errorf("docs/reference/docker-options.md does not explain %s --%s", path, f.name)
			}
		}
	}
}

func TestChooseName(t *testing.T) {
	for typed, want := range map[string]string{
		"nginx": "nginx", "registry.example:5000/shop/Web_UI:1.2@sha256:00": "web-ui", "host /usr/bin/python3.11": "python3-11", "host [": "service",
		strings.Repeat("x", 31) + ".y": strings.Repeat("x", 31),
	} {
		words := strings.Fields(typed)
		spec := &api.TaskSpec{Image: words[0], Command: words[1:]}
		got := servicespec.ChooseName(spec, "a")
		if got != want+"-ca978112" || warden.CheckName("service", got) != nil || got == servicespec.ChooseName(spec, "b") {
			t.Errorf("ChooseName(%s) = %q, want %q and a suffix from the request ID", typed, got, want)
		}
	}
}
