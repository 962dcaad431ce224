package dockerclients

import (
	"flag"
	"testing"

	"warden/test/bed"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	bed.Main()
	leaktest.Main(m)
}

var (
	onSwarm = flag.Bool("on-swarm", false, "run python3-docker and Ansible against Swarm, to tell a fault of a story from a fault of Warden")
	verbose = flag.Bool("outputs", false, "log both outputs of the docker commands that pass, too")
)

// TestClients runs the stories one after the other on one cluster. Each story removes what it has
// created, because the next one lists all objects of a kind.
func TestClients(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	need(t, "docker", "docker.io")
	b := bed.New(t)
	images := newRegistry(t)
	warden, swarm := newWarden(t, b, images), newSwarm(t, b, images)
	subject := warden
	if *onSwarm {
		subject = swarm
	}
	t.Run("docker", func(t *testing.T) { testScripts(t, swarm, warden) })
	t.Run("python", func(t *testing.T) { testPython(t, subject) })
	t.Run("ansible", func(t *testing.T) { testAnsible(t, subject) })
	t.Run("compose", func(t *testing.T) { testCompose(t, images, swarm, warden) })
	t.Run("both", func(t *testing.T) { testBothCommands(t, warden) })
	t.Run("certificate", func(t *testing.T) { testTaskWithACertificate(t, warden, images) })
	t.Run("prometheus", func(t *testing.T) { testPrometheus(t, warden, images) })
	// This story is the last one, because it adds nodes.
	t.Run("containers", func(t *testing.T) { testContainers(t, b, warden, images) })
}

// testBothCommands: each command deploys a stack, and the other one takes it over.
func testBothCommands(t *testing.T, c *cluster) {
	const (
		deploy = " stack deploy -c stack.yml shop"
		tasks  = "docker stack ps -q --filter desired-state=running shop | sort"
		// This output stays the same after a deploy that replaces no task.
		state = tasks + "; docker secret ls -q; docker config ls -q; docker service inspect -f '{{json .Spec}} {{json .UpdateStatus}}' shop_db shop_web"
		isUp  = `test "$(docker stack services --format '{{.Replicas}}' shop | xargs)" = '1/1 2/2'`
	)
	for _, order := range [][2]string{{"docker", "wardenctl"}, {"wardenctl", "docker"}} {
		first, second := order[0], order[1]
		t.Run(first+" first", func(t *testing.T) {
			defer c.clear(t)
			c.must(t, first+deploy)
			c.await(t, isUp)
			before, db := c.must(t, state), c.must(t, "docker service ps -q shop_db")
			c.must(t, second+deploy)
			if after := c.must(t, state); after != before {
				t.Errorf("after %s%s, the stack is\n%s\nwant\n%s", second, deploy, after, before)
			}
			c.must(t, "VERSION=2 "+second+deploy)
			c.await(t, isUp+` && test "$(docker service ps --filter desired-state=running --format '{{.Image}}' shop_web | uniq)" = $IMAGE:2`)
			if got := c.must(t, "docker service ps -q shop_db"); got != db {
				t.Errorf("after an update of shop_web, the tasks of shop_db = %q, want %q", got, db)
			}
			c.must(t, second+" stack rm shop")
			if left := c.must(t, "for kind in service secret config network; do docker $kind ls -q --filter label=com.docker.stack.namespace; done"); left != "" {
				t.Errorf("%s stack rm has left %s", second, left)
			}
		})
	}
}
