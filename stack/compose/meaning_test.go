package compose

import (
	"strings"
	"testing"
)

// TestOneKeyChangesNothingUnnoticed adds a key of the specification to another service of a stack.
// If that changes the service or its network, a warning must name the key.
func TestOneKeyChangesNothingUnnoticed(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "plain.env", "A=a b\n# c\nSET\nE=\n")
	write(t, "quotes.env", "A=\"a\"\n")
	write(t, "dollar.env", "A=a$$b\n")
	for _, c := range []struct {
		first, second string // the keys of the service in two files
		network       string // the keys of its network in the second file
		changes       bool
	}{
		{first: `user: "${UNSET:-a-b}$SET", env_file: plain.env, command: "a#b '#c'", restart: on-failure`},
		{first: "user: a, ports: ['80:80'], read_only: false", second: "user: b, ports: ['81:81'], read_only: false"},
		{network: "{internal: true, attachable: true}"},
		{first: `user: "${UNSET:-${SET}}"`, changes: true},
		{first: "user: $SET-b", changes: true},
		{first: "env_file: quotes.env", changes: true},
		{first: "env_file: dollar.env", changes: true},
		{first: "environment: {SET: ''}", changes: true},
		{first: "command: 'a #b'", changes: true},
		{first: "entrypoint: []", changes: true},
		{first: "restart: 'no'", changes: true},
		{first: "tmpfs: /tmp", changes: true},
		{first: "oom_score_adj: 1", changes: true},
		{first: "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 0700}}]", changes: true},
		{first: "secrets: [{source: s, mode: '${MODE}'}]", changes: true},
		{first: "read_only: true", second: "read_only: false", changes: true},
		{first: "command: a", second: "command: []", changes: true},
		{first: "environment: {A: a}", second: "environment: {A: ''}", changes: true},
		{first: "ports: ['53:53', '53:53/udp']", changes: true},
		{first: "secrets: [s]", second: "secrets: [{source: s, target: t}]", changes: true},
		{first: "healthcheck: {test: a}", second: "healthcheck: {test: b}", changes: true},
		{first: "logging: {driver: local}", second: "logging: {options: {a: b}}", changes: true},
		{first: "networks: {default: {aliases: [a]}}", second: "networks: {default: {aliases: [b]}}", changes: true},
		{network: "{attachable: true}", changes: true},
	} {
		write(t, "1.yml", "services: {app: {image: a, "+c.first+"}, other: {image: a}}\nsecrets: {s: {external: true}}\nnetworks: {default: {internal: true}}")
		second := "services: {app: {" + c.second + "}}\n"
		if c.network != "" {
			second += "networks: {default: " + c.network + "}"
		}
		write(t, "2.yml", second)
		load := func(third string) (objects, string) {
			write(t, "3.yml", third)
			stack, problems := Load(t.Context(), Options{Name: "shop", Files: []string{"1.yml", "2.yml", "3.yml"}, Environ: []string{"SET=set", "MODE=440"}})
			if stack == nil || strings.Contains(show(problems), ": error: ") {
				t.Fatalf("Load(%+v) reports\n%s", c, show(problems))
			}
			return objectsOf(t, stack), show(problems)
		}
		const key = "services: {other: {profiles: []}}\n"
		before, _ := load("services: {}")
		after, warnings := load(key)
		changed, warned := difference(after, before) != "", strings.Contains(warnings, "because services.other.profiles (3.yml:1)")
		if changed != c.changes || warned != c.changes {
			t.Errorf("%+v: the key changes\n%s\nand Load reports\n%s", c, difference(after, before), warnings)
		}
		if _, warnings := load(key + "name: shop"); strings.Contains(warnings, "unlike") {
			t.Errorf("%+v: with the key name, Load reports\n%s", c, warnings)
		}
	}
}
