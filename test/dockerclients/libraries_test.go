package dockerclients

import (
	"regexp"
	"testing"
)

// needModule skips the test unless Debian's Python has the module.
func needModule(t *testing.T, c *cluster, module string) {
	t.Helper()
	if r := c.run("", "/usr/bin/python3 -B -c 'import "+module+"'"); r.code != 0 {
		t.Skipf("needs python3-%s (`make setup`): %v", module, r)
	}
}

func testPython(t *testing.T, c *cluster) {
	needModule(t, c, "docker")
	defer c.clear(t)
	c.must(t, "/usr/bin/python3 -B story.py")
}

// testAnsible runs a playbook twice. Each module reads what the first run has stored and compares
// it with its arguments, so any field that comes back altered shows as a change.
func testAnsible(t *testing.T, c *cluster) {
	need(t, "ansible-playbook", "ansible")
	needModule(t, c, "docker")
	needModule(t, c, "jsondiff")
	defer c.clear(t)
	const playbook = "ANSIBLE_PIPELINING=1 ansible-playbook --diff -i localhost, -c local -e ansible_python_interpreter=/usr/bin/python3 playbook.yml"
	for _, run := range []struct{ tags, changed string }{{"state", "7"}, {"state,facts", "0"}, {"change", "3"}} {
		out := c.must(t, playbook+" --tags "+run.tags)
		if got := regexp.MustCompile(`changed=(\d+)`).FindStringSubmatch(out); got == nil || got[1] != run.changed {
			t.Fatalf("the playbook with the tags %s printed\n%s\nwant changed=%s", run.tags, out, run.changed)
		}
	}
}
