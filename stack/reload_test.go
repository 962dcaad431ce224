package stack

import (
	"strings"
	"testing"
)

func reloading(keys string) string {
	return "services: {a: {image: registry.test/a, x-warden: {" + keys + "}}}"
}

func TestReloadKeys(t *testing.T) {
	w := newWorld(t)
	for keys, want := range map[string]string{
		"identity_files: {on_change: command}":              "the service has no reload command",
		"identity_files: {on_change: reload}":               "is not one of signal:SIGNAL, command, restart and self",
		"identity_files: {on_change: signal}":               "names no signal",
		"identity_files: {on_change: restart, signal: HUP}": "contradicts the key signal",
		"identity: true, reload_command: [nginx, -s]":       "x-warden.reload_command [invalid] checking the reload command",
		"reload_command: nginx -s reload":                   "the reload command never runs",
	} {
		if got := problemsOf(w.plan(reloading(keys), Options{})); !strings.Contains(got, want) {
			t.Errorf("the problems of {%s} = %q, want %q", keys, got, want)
		}
	}
	w.deploy(reloading("identity: true"), Options{})
	const keeps, updates = "", "update service app_a (new tasks); "
	for _, step := range [][2]string{
		{"reload_command: login -p secret", updates + "reload_command: changes"},
		{"reload_command: [CMD-SHELL, login -p secret]", keeps},
		{"identity_files: {on_change: self}", updates + "identity.on_change: default -> self"},
		{"", keeps}, // The docker command sends this spec.
		{`reload_command: ""`, updates + "reload_command: changes"},
		{"reload_command: []", keeps},
		{`identity_files: {on_change: "signal:hup"}`, updates + `identity.signal: "" -> SIGHUP; identity.on_change: self -> default`},
		{"identity_files: {on_change: signal, signal: HUP}", keeps},
	} {
		same(t, "deploying "+step[0], w.deploy(reloading(step[0]), Options{}), step[1])
	}
}
