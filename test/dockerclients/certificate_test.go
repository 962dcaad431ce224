package dockerclients

import (
	"os"
	"regexp"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// testTaskWithACertificate runs the commands with which the manual lets a task change the cluster.
// The docker command stands in for Shepherd.
func testTaskWithACertificate(t *testing.T, c *cluster, images *registry) {
	page, err := os.ReadFile("../../docs/operate/docker-access.md")
	block := regexp.MustCompile("(?s)## From a task.*?```sh\n(.*?)```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("the manual has no commands for a task: %v", err)
	}
	const tool = registryAddress + "/tool:1"
	images.push(t, tool, v1.Config{Entrypoint: []string{"/bin/docker"}, Env: []string{"HOME=/tmp"}}, "/usr/bin/docker")
	defer c.clear(t)
	c.must(t, "docker service create --detach --name flock --replicas 0 $IMAGE:1")
	script := strings.NewReplacer("10.0.0.5", c.manager.IP,
		"containrrr/shepherd", "--detach --restart-condition none "+tool+" service update --detach --label-add by=task flock",
	).Replace(string(block[1]))
	if out, err := c.manager.Shell(t.TempDir(), "set -e; export "+strings.Join(c.env, " ")+"\n"+script); err != nil {
		t.Fatalf("%s = %v\n%s", script, err, out)
	}
	c.await(t, "docker service ps --no-trunc shepherd; docker service logs shepherd; "+
		"docker service inspect -f '{{.Spec.Labels.by}}' flock | grep -x task")
}
