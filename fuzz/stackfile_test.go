package fuzz_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden/stack/compose"
)

// FuzzStackFile: two stack files and an env file give a stack or an error. No message has the value
// of a variable or a control character. The YAML of a stack loads to the same stack.
func FuzzStackFile(f *testing.F) {
	const service = `
services:
  a:
    image: app:${TAG:-1}
    command: echo "a b" $$HOME
    environment: [A=1, B, "C=${S}"]
    env_file: e
    ports: ["80-81:80-81/udp", {target: 1, published: "2"}]
    volumes: ["v:/v:ro", {type: tmpfs, target: /t, tmpfs: {size: 1m}}]
    secrets: [{source: s, mode: 0440, x-warden: {signal: HUP}}]
    networks: {default: {aliases: [x]}}
    extra_hosts: {h: 10.0.0.1}
    ulimits: {nofile: 1}
    healthcheck: {test: a, interval: 1s}
    logging: {driver: a, options: {a: 1}}
    deploy: {replicas: 2, resources: {limits: {cpus: "0.5"}}}
    x-warden: {zone: z, affinities: [service==a], port_zones: {1: z}}
volumes: {v: {external: {name: w}}}
secrets: {s: {file: e}}
`
	f.Add(service, "services: {}", "A=1\n# a\nB")
	f.Add(service, service, "A=\"1\"\r\n")
	f.Add("name: n"+service, "services: {a: {ports: !reset [], command: !override [a], tmpfs: '/a:size=1k'}, b: {extends: a}}", "export A='1\n2'\nB=${A:+x}")
	f.Add("include: [{path: b, env_file: e}]\nservices: {c: {extends: {file: b, service: a}, profiles: [p]}}", service, "TAG=2")
	f.Add("x-a: &a {image: a, labels: {a: 1e3, b: YES}}\nservices: {a: {<<: [*a]}, b: *a}", "configs: {c: {content: $S}}\nsecrets: {s: {environment: S}}", "")
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, first, second, env string) {
		const value = "v4lu3"
		for name, content := range map[string]string{"a": first, "b": second, "e": env} {
			if strings.Contains(content, value) {
				return
			}
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		load := func(opt compose.Options) (*compose.Stack, string) {
			opt.Name, opt.Environ = "stack", []string{"S=" + value}
			stack, problems := compose.Load(t.Context(), opt)
			for _, p := range problems {
				if text := p.File + p.Key + p.Text + p.Hint; strings.Contains(text, value) || strings.ContainsAny(text, "\x1b\n\r") {
					t.Fatalf("Load() reports %+v", p)
				}
			}
			if slices.ContainsFunc(problems, func(p compose.Problem) bool { return !p.Warning }) {
				return nil, ""
			}
			if stack != nil {
				stack.Inactive = nil // The YAML leaves out the services whose profiles are off.
			}
			data, err := json.Marshal(stack)
			if stack == nil || err != nil {
				t.Fatalf("Load() = %v without an error, and its JSON gives %v", stack, err)
			}
			return stack, string(data)
		}
		files := []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
		if stack, _ := load(compose.Options{Files: files, SkipInterpolation: true}); stack != nil {
			if _, err := stack.YAML(); err != nil {
				t.Fatal(err)
			}
		}
		stack, want := load(compose.Options{Files: files})
		if stack == nil {
			return
		}
		data, err := stack.YAML()
		if err != nil {
			t.Fatal(err)
		}
		if _, got := load(compose.Options{Files: []string{"-"}, Stdin: strings.NewReader(string(data))}); got != want {
			t.Fatalf("the YAML\n%s\nloads to\n%s\nwant\n%s", data, got, want)
		}
	})
}
