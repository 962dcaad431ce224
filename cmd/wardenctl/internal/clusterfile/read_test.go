package clusterfile

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/clients/yamlfile"
)

func parse(t testing.TB, content string) *File {
	t.Helper()
	f, err := Parse("f", []byte(content))
	if err != nil {
		t.Fatalf("Parse(%.200q) = %v", content, err)
	}
	return f
}

// refusal returns the errors and hints that a user sees.
func refusal(content string) string {
	var out strings.Builder
	_, err := Parse("f", []byte(content))
	ui.Report(&out, nil, err)
	return out.String()
}

// Each file of faulty has a pattern for its errors and hints.
var faulty = [][2]string{
	{"", "f:1: the file is empty.*swarm export"},
	{"# zones:\n---\n", "f:1: the file is empty"},
	{"{}", "f:1: the file is empty"},
	{"- zones", "f:1: the file has a list"},
	{"zones: {}\n---\nzones: {}", "f:2: a second YAML document"},
	{"zones:\n\ta: {}", "f:2: .*tab"},
	{"zones: {}\n# \xe9", "f:2: .*not valid UTF-8"},
	{"version: '3'\nservices: {a: {image: b}}", "f:2: this is a stack file.*stack deploy"},
	{"cluster: prod", "f:1: cluster: this is not the ID"},
	{"zone: {}", `did you mean zones\?`},
	{"autolock: true", "below the key settings"},
	{"zones: {a: {--image: b}}", `did you mean image\?`},
	{"zones: {a: {image-add: b}}", "write image with the whole list"},
	{"zones: {a: {egress-rm: b}}", "write egress-add with the whole list"},
	{"zones: {a: {protect: {b: {exec: allow}}}}", "zones.a.protect.b.exec: .*directly below the name of a zone"},
	{"operators: {a: {role: admin}}", `grant: \[deployer:prod\]`},
	{"operators: {a: {grants: admin}}", `did you mean grant\?`},
	{"zones:\n  a: {}\n  a: {}", "f:3: zones.a: .*twice, first on line 2"},
	{"zones:\n  a: {}\n  'a ': {}", "f:3: zones.a: .*twice, first on line 2"},
	{"zones:\n  a: {}\n  A: {}", "f:3: zones.A: the zone's name is not valid"},
	{"zones: {a: {quota: {tasks: 1, Tasks: 2}}}", "twice"},
	{"zones:\n  a: {}\n  \u00a0\u00a0b: {}", "f:3: .*no-break space"},
	{"zones:\n  a:", "f:2: zones.a: the value is missing.*{}"},
	{"zones:\n  a:\n    image:\n", "f:3: zones.a.image: the value is missing"},
	{"zones:\n  a:\n    image:\n    - b\n    -", "f:5: zones.a.image: the value is missing"},
	{"zones: {a: {image: []}}", "would allow any image"},
	{"zones: {a: {image: ''}}", "empty"},
	{"zones: {a: {image: !reset [b]}}", "YAML tag"},
	{"zones: {a: {exec: [forbid]}}", "want a single value, but this is a list"},
	{"zones: {a: {hardened: maybe}}", "zones.a.hardened: "},
	{"zones: {a: {exec: '${EXEC}'}}", "no variables"},
	{"zones: {a: {cap-add: KILL, cap-drop: KILL}}", "f:1: zones.a: both"},
	{"zones: {a: &a {<<: [*a, *a]}}", "nested more than 64"},
	{"issuers: {a: {}}", "the key issuer is missing"},
	{"operators: {a: {subject: [CN=a,O=b]}}", "each comma starts another subject"},
	{"operators:\n  a:\n    grant:\n    - deployer: prod", "f:4: .*- deployer:prod"},
	{"operators:\n  b:\n    grant:\n    - boss\n    - admin\n    - viewer\n  a: 1", "f:4: .*boss.*f:6: .*needs a zone.*f:7: "},
}

func TestFaults(t *testing.T) {
	bomb := "zones:\n  z0: &z0 {exec: forbid}\n"
	for i := range 30 {
		bomb += fmt.Sprintf("  z%d: &z%[1]d {<<: [*z%d, *z%[2]d]}\n", i+1, i)
	}
	large := [][2]string{{bomb, "expands to more than"}, {strings.Repeat("a: 1\n", 2*yamlfile.FaultsMax), "more than 1000 errors"}}
	for _, c := range slices.Concat(faulty, large) {
		if got := refusal(c[0]); !regexp.MustCompile("(?s)" + c[1]).MatchString(got) {
			t.Errorf("Parse(%.200q) = %s, want %s", c[0], got, c[1])
		}
	}
}

func TestSecretsAreRefusedAndNotShown(t *testing.T) {
	for _, line := range []string{
		"# " + clitest.UnlockKey,
		"operators: {" + strings.ToLower(clitest.Token) + ": {}}",
		"zones: {a: {audience: eyJabcdef.eyJabcdef.abcdef}}",
		"operators: {a: {grant: '-----BEGIN EC PRIVATE KEY-----\n abcdef'}}",
		"issuers: {a: {public-secret: abcdef}}",
		"issuers: {a: {issuer: 'https://user:abcdef@id.example.org'}}",
		"settings: {identity-issuer: 'https://user:abcdef@id.example.org'}",
		"zones: {a: {log-forward: 'tcp://user:abcdef@host:1'}}",
		"zones: {a: {image: 'https://user:abcdef@registry.example/a'}}",
	} {
		if got := refusal("\n" + line); !strings.Contains(got, "f:2: ") || strings.Contains(got, "abcdef") {
			t.Errorf("Parse(%q) = %s, want an error with the line and without the secret", line, got)
		}
	}
}

// The files of each pair mean the same.
var spellings = [][2]string{
	{"zones: {007: {}, no: {}, 1e3: {audience: 0x10}, null: {}}", "zones: {'007': {}, 'no': {}, '1e3': {audience: ['0x10']}, 'null': {}}"},
	{"zones: {a: {secret-env: allow, hardened: true}}", "zones: {a: {host-network: forbid, lost-volume: wait}}"},
	{"zones: {a: {hardened: false, image: '*', bind-mount: []}}", "zones: {a: {}}"},
	{"zones: {a: &a {exec: forbid, setuid: allow}, b: {<<: *a, exec: allow}}",
		"zones: {a: {exec: forbid, setuid: allow}, b: {setuid: allow}}"},
	{"\ufeffzones:\r\n  a\u200b:\r\n    exec: forbid\u200b\r\n", "zones: {a: {exec: forbid}}"},
	{"operators: {a: {grant: 'viewer:b,a'}}", "operators: {a: {grant: [viewer:a, viewer:b]}}"},
}

func TestSpellings(t *testing.T) {
	for _, c := range spellings {
		if got, want := Format(&parse(t, c[0]).Setup), Format(&parse(t, c[1]).Setup); !slices.Equal(got, want) {
			t.Errorf("Parse(%q) = %s, want %s", c[0], got, want)
		}
	}
}

// example returns examples/cluster.yml, with the keys that it has only in comments.
func example(t testing.TB) string {
	data, err := os.ReadFile("../../../../examples/cluster.yml")
	if err != nil {
		t.Fatal(err)
	}
	parse(t, string(data))
	return regexp.MustCompile(`(?m)^( *)# ([a-z-]+: )`).ReplaceAllString(string(data), "$1$2")
}

func TestExampleHasEveryKey(t *testing.T) {
	content := example(t)
	parse(t, content)
	all := slices.Concat(settings.Cluster, settings.Zone, settings.Allowance, settings.Issuer, settings.Operator)
	for _, key := range slices.Concat(all.Keys(), topKeys, []string{hardenedKey, settings.Protect.Key}) {
		if !regexp.MustCompile(`(?m)^ *` + key + `:`).MatchString(content) {
			t.Errorf("examples/cluster.yml lacks the key %s", key)
		}
	}
}

// FuzzClusterFile: a file gives records, or errors without control characters. The export of the
// records can be read, and gives the same export.
func FuzzClusterFile(f *testing.F) {
	f.Add(example(f))
	f.Add(`zones: {a: {bind-mount: ["/a #b", "/c: d", "/e\"\\", "/$f", "/é "], audience: ["*", "~", "<<", "2026-01-31", "a:"]}}`)
	for _, c := range slices.Concat(faulty, spellings) {
		f.Add(c[0])
	}
	f.Fuzz(func(t *testing.T, content string) {
		file, err := Parse("f", []byte(content))
		if err != nil {
			if strings.ContainsAny(err.Error(), "\x00\x1b\r") {
				t.Fatalf("Parse(%q) = %q, want no control character", content, err)
			}
			return
		}
		want := Format(&file.Setup)
		if got := Format(&parse(t, string(want)).Setup); !slices.Equal(got, want) {
			t.Fatalf("Format(Parse(%s)) = %s", want, got)
		}
	})
}
