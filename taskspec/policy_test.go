package taskspec_test

import (
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

const digest = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

// A pattern allows its images in every spelling, and no image with a merely similar name.
func TestImagePatterns(t *testing.T) {
	other := strings.Replace(digest, "0", "1", 1)
	for _, c := range []struct {
		pattern, spelled string
		allows, refuses  []string
	}{
		{"nginx", "docker.io/library/nginx",
			[]string{"nginx", "nginx:1.27", "library/nginx", "docker.io/nginx", "docker.io/library/nginx:latest", "index.docker.io/library/nginx", "nginx@" + digest, "nginx:1@" + digest},
			[]string{"nginx-evil", "docker.io/library/nginx-evil", "docker.io/library/nginx/evil", "evil/nginx", "docker.io.evil.example/library/nginx", "docker.io:5000/library/nginx", "docker.io/nginx/nginx",
				"localhost/library/nginx", "NGINX", "nginx@sha256:1", "nginx@" + digest + "@x", " nginx", "nginx ", "nginx\n", "host", "docker-archive:/nginx", "oci:/nginx", "nginx:", "nginx:a/b", "", "/nginx", "docker.io//nginx",
				"docker.io/../nginx"}},
		{"registry.example/shop/*", "registry.example/shop/*",
			[]string{"registry.example/shop/web", "registry.example/shop/a/b:1"},
			[]string{"registry.example/shop", "registry.example/shopping/web", "registry.example/shop/../web", "shop/web", "registry.example:443/shop/web", "registry.example.evil/shop/web"}},
		{"registry.example:5000/*", "registry.example:5000/*", []string{"registry.example:5000/web"}, []string{"registry.example/web", "registry.example:50001/web"}},
		{"library/*", "docker.io/library/*", []string{"nginx", "cafe:1", "docker.io/library/cafe"},
			// engines take the last ones for IDs
			[]string{"nginx/nginx", "cafe", "0123456789ab", digest, "sha256:0123", strings.TrimPrefix(digest, "sha256:")}},
		{"shop/*", "docker.io/shop/*", []string{"shop/web"}, []string{"shop", "shop.example/web"}},
		{"index.docker.io/*", "docker.io/*", []string{"nginx", "shop/web"}, []string{"registry.example/web", "localhost/web"}},
		{"nginx@" + digest, "docker.io/library/nginx@" + digest, []string{"nginx@" + digest, "nginx:1@" + digest}, []string{"nginx", "nginx@" + other, "web@" + digest}},
		{digest, digest, []string{"web@" + digest, "registry.example/web:1@" + digest, "docker-archive:/srv/web.tar@" + digest}, []string{"web@" + other, "web", digest, digest + "@" + other}},
		{"host", "host", []string{"host"}, []string{"docker.io/library/host", "host:latest"}},
		{"docker.io/library/host", "docker.io/library/host", []string{"host:latest"}, []string{"host"}},
		{"*", "*", []string{"host", "nginx", "oci:/srv/web", "cafe"}, nil},
	} {
		got, err := taskspec.ImagePattern(c.pattern)
		if err != nil || got != c.spelled {
			t.Errorf("ImagePattern(%q) = %q, %v, want %q", c.pattern, got, err, c.spelled)
			continue
		}
		if again, err := taskspec.ImagePattern(got); err != nil || again != got {
			t.Errorf("ImagePattern(%q) = %q, %v, want the same", got, again, err)
		}
		p := taskspec.Policy{Images: []string{got}}
		for _, image := range slices.Concat(c.allows, c.refuses) {
			err := p.Check("pci", taskspec.Program{Image: image}, nil)
			if want := slices.Contains(c.allows, image); (err == nil) != want {
				t.Errorf("%q allows %q: %t, want %t (%v)", got, image, err == nil, want, err)
			}
		}
	}
	for _, bad := range []string{"", "nginx:1.27", "registry.example/web:1", "*/web", "ng*", "nginx*", "/*", "**", "Nginx", "a b", "localhost/*", "localhost/web", "nginx@sha256:12", "docker.io/", "host/../*",
		"docker-archive:/srv/web.tar", strings.Repeat("a", 1000)} {
		if got, err := taskspec.ImagePattern(bad); warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" {
			t.Errorf("ImagePattern(%q) = %q, %v, want a refusal with a hint", bad, got, err)
		}
	}
}

// A zone's refusal names the command that allows the setting. A service may keep a setting that it
// already had.
func TestPolicy(t *testing.T) {
	ordinary := func(add, drop string) taskspec.Program {
		return taskspec.Program{Image: "web", Container: taskspec.Container{Confinement: "ordinary", CapabilityAdd: strings.Fields(add), CapabilityDrop: strings.Fields(drop)}}
	}
	strict := func(add string) taskspec.Program {
		return taskspec.Program{Image: "web", Container: taskspec.Container{CapabilityAdd: strings.Fields(add)}}
	}
	closed := taskspec.Policy{Strict: true}
	narrow := taskspec.Policy{CapabilityDrop: []string{"CHOWN"}}
	for _, c := range []struct {
		name   string
		policy taskspec.Policy
		asks   taskspec.Program
		had    *taskspec.Program
		want   string // in the hint; "": allowed
	}{
		{"the standard", taskspec.Policy{}, ordinary("", ""), nil, ""},
		{"a standard one, strictly confined", taskspec.Policy{}, strict("CHOWN"), nil, ""},
		{"a further one", taskspec.Policy{}, ordinary("NET_ADMIN", ""), nil, "`wardenctl zone update --cap-add NET_ADMIN pci`"},
		{"two", taskspec.Policy{}, strict("NET_ADMIN SYS_TIME"), nil, "--cap-add NET_ADMIN --cap-add SYS_TIME pci"},
		{"all", taskspec.Policy{}, ordinary("ALL", ""), nil, "update --cap-add ALL pci"},
		{"all where all are allowed", taskspec.Policy{CapabilityAdd: []string{"ALL"}}, ordinary("ALL", ""), nil, ""},
		{"all but one that is not allowed", taskspec.Policy{CapabilityAdd: []string{"ALL"}, CapabilityDrop: []string{"SYS_ADMIN"}}, ordinary("ALL", "SYS_ADMIN"), nil, ""},
		{"one that does not exist", taskspec.Policy{CapabilityAdd: []string{"ALL"}}, ordinary("FLY", ""), nil, "--cap-add FLY"},
		{"an allowed one", taskspec.Policy{CapabilityAdd: []string{"NET_ADMIN"}}, ordinary("NET_ADMIN", ""), nil, ""},
		{"a standard one that the zone drops", narrow, ordinary("", ""), nil, "use --cap-drop CHOWN; or"},
		{"… and the service, too", narrow, ordinary("", "CHOWN"), nil, ""},
		{"ordinary in a strict zone", closed, ordinary("", ""), nil, "use --confinement strict; " +
			"or an operator can allow it for every service of the zone: `wardenctl zone update --confinement ordinary pci`"},
		{"strict there", closed, strict(""), nil, ""},
		{"a standard capability there", closed, strict("CHOWN"), nil, "--cap-add CHOWN"},
		{"a service that was ordinary before", closed, ordinary("", ""), new(ordinary("", "")), ""},
		{"… and wants more", closed, ordinary("NET_ADMIN", ""), new(ordinary("", "")), "--cap-add NET_ADMIN pci"},
		{"… or has less now", taskspec.Policy{}, ordinary("NET_ADMIN", ""), new(ordinary("NET_ADMIN SYS_TIME", "")), ""},
		{"an image of before", taskspec.Policy{Images: []string{"host"}}, strict(""), new(strict("")), ""},
		{"another image", taskspec.Policy{Images: []string{"host"}}, strict(""), &taskspec.Program{Image: "shop"}, "--image-add docker.io/library/web pci"},
		{"a program of the node", taskspec.Policy{Images: []string{"docker.io/*"}}, taskspec.Program{Image: "host"}, nil, "--image-add host pci"},
		{"an archive", taskspec.Policy{Images: []string{"docker.io/*"}}, taskspec.Program{Image: "oci:/srv/web"}, nil, "digest"},
		{"an archive with a digest", taskspec.Policy{Images: []string{"docker.io/*"}}, taskspec.Program{Image: "oci:/srv/web@" + digest}, nil, "--image-add " + digest},
	} {
		err := c.policy.Check("pci", c.asks, c.had)
		if c.want == "" && err != nil || c.want != "" && (warden.CodeOf(err) != warden.CodeWrongZone || !strings.Contains(warden.HintOf(err), c.want)) {
			t.Errorf("%s: %v, hint %q, want %q in it", c.name, err, warden.HintOf(err), c.want)
		}
	}
}
