package e2e

import (
	"fmt"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// After a change on one manager, the next list on any manager shows that change.
func TestListsAreNew(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m := []*testcluster.Host{c.Host("m1"), c.Host("m2"), c.Host("m3")}
	m[0].Ctl("swarm", "init")
	token := m[0].Token("manager")
	m[1].Join(token, m[0])
	m[2].Join(token, m[0])
	for i := range 12 {
		name := fmt.Sprintf("secret-%02d", i)
		m[i%3].CtlIn("x", "secret", "create", name, "-")
		for _, h := range m {
			if out := h.Ctl("secret", "ls", "--format", "{{.Name}}"); strings.Count(out, "\n") != i+1 || !strings.HasSuffix(out, name+"\n") {
				t.Errorf("after secret create %s on m%d, secret ls on %s = %q", name, i%3+1, h.Name, out)
			}
		}
	}
}
