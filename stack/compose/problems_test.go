package compose

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"warden/dockerspec"
)

var update = flag.Bool("update", false, "rewrite the file want of each case in testdata/problems")

// Each case reports exactly the problems in its file "want". Every problem has a file and a hint,
// and none shows a secret value.
func TestProblems(t *testing.T) {
	eachCase(t, "problems", func(t *testing.T, c testCase) {
		_, problems := Load(t.Context(), c.opt)
		dir, err := os.Getwd()
		must(t, err)
		got := strings.ReplaceAll(show(problems), dir, "$PWD")
		if strings.Contains(got, "hunter2") {
			t.Errorf("a message has a secret value:\n%s", got)
		}
		for _, p := range problems {
			if p.File == "" || p.Hint == "" {
				t.Errorf("%+v lacks a file or a hint", p)
			}
		}
		if *update {
			c.Files = slices.DeleteFunc(c.Files, func(f txtar.File) bool { return f.Name == "want" })
			c.Files = append(c.Files, txtar.File{Name: "want", Data: []byte(got)})
			write(t, c.path, string(txtar.Format(c.Archive)))
		} else if want, _ := os.ReadFile("want"); got != string(want) {
			t.Errorf("Load() reports\n%s\nwant\n%s", got, want)
		}
	})
}

// TestFindingsHaveTheirLines feeds dockerspec with specs that it refuses. Each line that is marked
// must get a finding, and no other.
func TestFindingsHaveTheirLines(t *testing.T) {
	opt := unpack(t, txtar.Parse([]byte(`
-- 1.yml --
x-base: &base
  stdin_open: true # here
services:
  app:
    <<: *base
    image: host # here
    isolation: hyperv # here
    env_file: a.env
    environment:
      - Z=1
      - UNSET # here
    ports:
      - 90:90
      - 80:80/sctp # here
    volumes:
      - /z:/z
      - type: bind
        source: /a
        target: /y
        bind:
          propagation: rshared # here
      - remote:/data
    secrets:
      - b
      - source: a
        uid: nobody # here
    deploy:
      placement:
        constraints:
          - node.role==worker
volumes:
  remote:
    driver: rexray # here
secrets: {a: {external: true}, b: {external: true}}
-- 2.yml --
services:
  app:
    logging:
      driver: gelf # here
    deploy:
      update_config:
        delay: 1s
        failure_action: panic # here
      placement:
        constraints:
          - nonsense # here
-- a.env --
A=1
`)))
	want := map[Position]bool{}
	for _, file := range opt.Files {
		data, _ := os.ReadFile(file)
		for i, line := range strings.Split(string(data), "\n") {
			if strings.HasSuffix(line, "# here") {
				want[Position{file, i + 1}] = false
			}
		}
	}
	service := mustLoad(t, opt).Services[0]
	_, findings := dockerspec.ParseService(&service.Spec, nil, dockerspec.Options{})
	for _, f := range findings {
		at, key := service.Locate(f.Field)
		if _, marked := want[at]; !marked {
			t.Errorf("Locate(%q) = %v, %s, which is not marked; the finding is %s", f.Field, at, key, f)
		}
		want[at] = true
	}
	for at, found := range want {
		if !found {
			t.Errorf("no finding is located at %v", at)
		}
	}
	if at, key := service.Locate("No.Such[1].Field"); at != (Position{"1.yml", 4}) || key != "services.app" {
		t.Errorf("Locate(an unknown field) = %v, %s, want the service", at, key)
	}
}
