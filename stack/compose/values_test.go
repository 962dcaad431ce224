package compose

import (
	"reflect"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

func TestOtherSpellingsGiveTheSameService(t *testing.T) {
	const file = `-- 1.yml --
VERSION
services:
  ~app~:
    image~: nginx~
    env_file: a.env
    command: ["a\u200b"]
    networks: [net~]
    secrets: [~key]
    ports: ["80:80~"]
    tty: BOOL
    stop_grace_period: TIME
    deploy: {replicas: 2~, mode: replicated~, resources: {limits: {cpus: CPUS, memory: SIZE}}}
networks: {~net: {}}
secrets: {key~: {external: true~}}
-- a.env --
A=1
~B~=` + "x\u200b\n"
	for _, version := range []string{"", `version: "3.8"`} {
		load := func(pairs ...string) *Service {
			text := strings.NewReplacer(append(pairs, "VERSION", version)...).Replace(file)
			s, problems := Load(t.Context(), unpack(t, txtar.Parse([]byte(text))))
			if strings.Contains(show(problems), "error") {
				t.Fatalf("Load(%q) reports\n%s", text, show(problems))
			}
			return s.Services[0]
		}
		want := load("~", "", "BOOL", "true", "TIME", "168h", "CPUS", "0.5", "SIZE", "64g").Spec
		got := load("~", "\u200b", "BOOL", "1", "TIME", `"1w\r"`, "CPUS", "500m", "SIZE", "64Gi").Spec
		if !reflect.DeepEqual(got, want) {
			t.Errorf("Load() = %+v, want %+v", got, want)
		}
		if c := got.TaskTemplate.ContainerSpec; c.Args[0] != "a\u200b" || c.Env[1] != "B=x\u200b" {
			t.Errorf("Load() gives %q and %q, want the data unchanged", c.Args, c.Env)
		}
	}
}
