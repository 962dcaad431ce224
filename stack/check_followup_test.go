package stack

import (
	"slices"
	"testing"
)

// The managers go on without a refused network, secret or config. They must not blame a port or a
// template for that gap, and they must still name faults that have another cause.
func TestARefusalCausesNoFalseOne(t *testing.T) {
	w := newWorld(t)
	w.write("with-secret", `{{secret "key"}}`)
	w.write("with-config", `{{config "/key"}}`)
	w.write("with-two", `{{secret "user"}}{{secret "key"}}`)
	w.write("value", "sesame")
	w.deploy("services: {old: {image: registry.test/a, ports: ['8000:80']}}\n", Options{})
	const (
		site  = "site: {file: with-secret, template_driver: golang}"
		page  = "page: {file: with-config, template_driver: golang}"
		both  = "configs: {site: {file: with-two, template_driver: golang}}\n"
		inner = "inner: {internal: true}"
		inPCI = "x-warden: {zones: [pci]}"
	)
	for _, c := range []struct {
		service, objects string
		want             []string
	}{
		{"configs: [site], secrets: [key]", "configs: {" + site + "}\nsecrets: {key: {external: true}}", []string{"secrets.key"}},
		{"configs: [site], secrets: [key]", "configs: {" + site + "}\nsecrets: {key: {file: value, " + inPCI + "}}",
			[]string{"services.a.secrets[0]"}},
		{"configs: [site], secrets: [user, {source: key, target: /run/secrets/key}]",
			both + "secrets: {user: {file: value}, key: {external: true}}", []string{"secrets.key"}},
		{"configs: [site], secrets: [user]", both + "secrets: {user: {file: value}}", []string{"services.a.configs[0]"}},
		{"configs: [page, {source: site, target: /key}]", "configs: {" + page + ", " + site + "}", []string{"services.a.configs[1]"}},
		{"configs: [page, key]", "configs: {" + page + ", key: {external: true}}", []string{"configs.key"}},
		{"ports: ['80'], networks: [inner, outer]", "networks: {" + inner + ", outer: {external: true}}", []string{"networks.outer"}},
		{"ports: ['80'], networks: [inner, outer]", "networks: {" + inner + ", outer: {" + inPCI + "}}", []string{"services.a.networks[1]"}},

		// These files have two faults each.
		{"configs: [page, site]", "configs: {" + page + ", " + site + "}", []string{"services.a.configs[0]", "services.a.configs[1]"}},
		{"ports: ['8000:80'], networks: [default, outer]", "networks: {outer: {external: true}}",
			[]string{"networks.outer", "services.a.ports[0]"}},
	} {
		file := "services: {a: {image: registry.test/a, " + c.service + "}}\n" + c.objects + "\n"
		plan := w.plan(file, Options{})
		var got []string
		for _, p := range plan.Problems {
			if !p.Warning {
				got = append(got, p.Key)
			}
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("NewPlan(%q) has\n%s\nwant refusals of %v", file, problemsOf(plan), c.want)
		}
	}
}
