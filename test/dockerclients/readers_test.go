package dockerclients

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"warden/internal/netns"
	"warden/test/bed"
	"warden/test/testcluster"
)

// get sends a request from the worker to one of its published ports, with host as the Host header.
func (c *cluster) get(port, host, path string) (status int, body string, err error) {
	client := http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (conn net.Conn, err error) {
			err = netns.Do(networkOf(c.worker), func() error {
				conn, err = new(net.Dialer).DialContext(ctx, "tcp4", c.worker.IP+":"+port)
				return err
			})
			return conn, err
		},
	}}
	answer, err := client.Get("http://" + host + path)
	if err != nil {
		return 0, "", err
	}
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	return answer.StatusCode, strings.TrimSpace(string(b)), err
}

// testPrometheus: Prometheus runs as a task, discovers tasks, services and nodes, and scrapes the
// addresses that it has discovered.
func testPrometheus(t *testing.T, c *cluster, images *registry) {
	need(t, "prometheus", "prometheus")
	images.push(t, registryAddress+"/prometheus:1", v1.Config{Entrypoint: []string{"/bin/prometheus"}}, "prometheus")
	defer c.clear(t)
	c.manager.Ctl("zone", "update", "--docker-api", "read-only", "default")
	c.must(t, "docker stack deploy -c monitoring.yml monitoring")

	want := []string{
		c.worker.IP + ":9100 map[job:nodes node_hostname:w1 node_role:worker node_status:ready]",
		c.manager.IP + ":9100 map[job:nodes node_hostname:m1 node_role:manager node_status:ready]",
		"up map[job:services network_name:monitoring_default service_mode:replicated service_name:monitoring_app]",
		"up map[job:tasks network_name:monitoring_default node_hostname:w1 service_name:monitoring_app task_slot:1 task_state:running]",
		"up map[job:tasks network_name:monitoring_default node_hostname:w1 service_name:monitoring_app task_slot:2 task_state:running]",
	}
	slices.Sort(want)
	testcluster.Await(t, patience, func() error {
		var answer struct {
			Data struct {
				ActiveTargets []struct {
					Health string
					Labels map[string]string
				}
			}
		}
		_, body, err := c.get("9090", "prometheus", "/api/v1/targets?state=active")
		if err == nil {
			err = json.Unmarshal([]byte(body), &answer)
		}
		var got []string
		for _, target := range answer.Data.ActiveTargets {
			first := target.Health
			if target.Labels["job"] == "nodes" {
				first = target.Labels["instance"]
			}
			delete(target.Labels, "instance")
			got = append(got, fmt.Sprint(first, " ", target.Labels))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("the targets = %q, %v, want %q\n%v", got, err, want, c.run("", "docker stack ps --no-trunc monitoring; docker service logs --raw --tail 10 monitoring_prometheus"))
		}
		return nil
	})
	// Two tasks and one virtual IP have each reported the version 2.
	testcluster.Await(t, patience, func() error {
		if _, body, err := c.get("9090", "prometheus", "/api/v1/query?query=sum(app_version)"); !strings.Contains(body, `,"6"]`) {
			return fmt.Errorf("sum(app_version) = %s, %v, want 6", body, err)
		}
		return nil
	})
}

// TestTraefik: Traefik's Swarm provider runs on a worker, and routes to a service that comes,
// scales and goes. It keeps its routes while the manager is down.
func TestTraefik(t *testing.T) {
	program := os.Getenv("WARDEN_TEST_TRAEFIK")
	if program == "" {
		t.Skip("`make traefik` runs it")
	}
	need(t, "docker", "docker.io")
	images := newRegistry(t)
	images.push(t, registryAddress+"/traefik:1", v1.Config{Entrypoint: []string{"/bin/traefik"}}, program)
	c := newWarden(t, bed.New(t), images)
	c.manager.Ctl("zone", "update", "--docker-api", "read-only", "default")
	c.must(t, "docker stack deploy -c proxy.yml proxy")

	// answers waits until 12 requests in a row get exactly these answers.
	answers := func(host string, want ...string) {
		t.Helper()
		testcluster.Await(t, patience, func() error {
			got := map[string]bool{}
			for range 12 {
				status, body, err := c.get("80", host, "/")
				if err != nil {
					return err
				}
				got[fmt.Sprint(status, " ", body)] = true
			}
			if got := slices.Sorted(maps.Keys(got)); !slices.Equal(got, want) {
				return fmt.Errorf("%s answers %q, want %q\n%v", host, got, want, c.run("", "docker service logs --raw --tail 10 proxy_traefik"))
			}
			return nil
		})
	}
	const notFound = "404 404 page not found"
	create := func(name, labels string) {
		t.Helper()
		c.must(t, fmt.Sprintf("docker service create --detach --name %[1]s --network public --hostname '%[1]s-{{.Task.Slot}}' --label traefik.enable=true "+
			"--label 'traefik.http.routers.%[1]s.rule=Host(`%[1]s.example.org`)' --label traefik.http.services.%[1]s.loadbalancer.server.port=8000 %[2]s $IMAGE:1", name, labels))
	}
	answers("shop.example.org", notFound)
	create("shop", "--label traefik.swarm.network=public")
	answers("shop.example.org", "200 shop-1")
	c.must(t, "docker service scale --detach shop=3")
	answers("shop.example.org", "200 shop-1", "200 shop-2", "200 shop-3")
	create("blog", "--label traefik.swarm.lbswarm=true") // Traefik uses the virtual IP.
	answers("blog.example.org", "200 blog-1")

	c.manager.Stop()
	answers("shop.example.org", "200 shop-1", "200 shop-2", "200 shop-3")
	c.manager.Start()

	c.await(t, "docker service scale --detach shop=1")
	c.await(t, "test $(docker service ps -q shop | wc -l) = 1")
	answers("shop.example.org", "200 shop-"+c.must(t, "docker inspect --format '{{.Slot}}' $(docker service ps -q shop)"))
	c.must(t, "docker service rm shop")
	answers("shop.example.org", notFound)
	answers("blog.example.org", "200 blog-1")

	// The provider logs each failed call, so an empty log shows that no call failed, even while
	// the manager was down.
	if log := c.must(t, "docker service logs --raw proxy_traefik 2>&1"); strings.Contains(log, `"level"`) {
		t.Errorf("Traefik has logged:\n%s", log)
	}
	if got := c.must(t, "docker service ps --format '{{.Node}}' proxy_traefik"); got != "w1" {
		t.Errorf("the nodes of Traefik's tasks = %q, want w1", got)
	}
}
