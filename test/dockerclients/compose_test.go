package dockerclients

import (
	"cmp"
	"os"
	"strings"
	"testing"
)

// testCompose takes a project through its life, on the engine of Swarm's manager and on Warden. It
// runs Debian's Compose, or the one that `make compose` has built.
func testCompose(t *testing.T, images *registry, clusters ...*cluster) {
	program := cmp.Or(os.Getenv("WARDEN_TEST_COMPOSE"), "docker-compose")
	need(t, program, "docker-compose")
	images.push(t, appImage+":compose", appConfig("compose"), "busybox")
	for _, c := range clusters {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			testProject(t, c, program+" --ansi never -p shop -f compose.yml ")
		})
	}
}

func testProject(t *testing.T, c *cluster, compose string) {
	containers := func() string { return c.must(t, compose+"ps -q db && "+compose+"ps -q web") }
	up := func(env string) {
		t.Helper()
		if out := c.must(t, env+compose+"up -d 2>&1"); strings.Contains(out, "has changed") {
			t.Errorf("up warns of a change:\n%s", out)
		}
	}
	defer c.run("testdata", compose+"down -v")
	up("")
	first := containers()
	c.expect(t, compose+"ps", `^exit 0\n.*shop.db.1 [^\n]*Up[^\n]*healthy.*shop.web.1 [^\n]*Up[^\n]*:8088->8000/tcp`)
	c.await(t, compose+"logs web | grep 'web.1 .*| version 2'")
	c.await(t, compose+"exec -T web wget -qO- http://db:8000 | grep -x the-db")
	c.must(t, compose+"exec -T db sh -c 'echo kept >/data/file'")

	up("")
	if second := containers(); second != first {
		t.Errorf("after an up without a change, the containers = %q, want %q", second, first)
	}

	up("SETTING=changed ")
	if db, _, _ := strings.Cut(first, "\n"); strings.Contains(containers(), db) {
		t.Errorf("after a change, the container %s is still there", db)
	}
	c.prints(t, compose+"exec -T db sh -c 'echo $SETTING $(cat /data/file)'", "changed kept")
	c.await(t, compose+"exec -T web wget -qO- http://db:8000 | grep -x the-db")

	// A stopped container keeps its name, but its aliases do not resolve.
	c.must(t, "SETTING=changed "+compose+"stop db")
	c.await(t, "docker exec $("+compose+"ps -q web) wget -qO- http://db:8000 2>&1 | grep 'bad address'; test ${PIPESTATUS[1]} = 0")

	imageID := c.must(t, "docker image inspect -f '{{.Id}}' $IMAGE:compose")
	c.must(t, compose+"down -v")
	const ofProject = " -q --filter label=com.docker.compose.project=shop"
	c.must(t, "docker rmi $IMAGE:compose")
	c.prints(t, "docker ps -a"+ofProject+"; docker network ls"+ofProject+"; docker volume ls -q --filter name=shop_", "")

	if c.name == "Swarm" { // Its engine would lose an image that other stories share.
		return
	}
	// The pull is forgotten, and the node knows the image only by its digest.
	if out := c.must(t, compose+"down --rmi all 2>&1"); strings.Contains(out, "not supported") {
		t.Errorf("down --rmi all is refused:\n%s", out)
	}
	c.expect(t, "docker rmi "+imageID, `^exit 1\n.*a node holds it`)
}
