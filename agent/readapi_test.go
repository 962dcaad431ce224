package agent_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/api"
	"warden/readapi"
	"warden/store"
	"warden/store/storetest"
)

// proxied returns a cluster with the read-only API, in which one task mounts the engine's socket.
// dir is the folder of the node's read-only API.
func proxied(t *testing.T, change func(*cluster)) (c *cluster, proxy *api.Task, dir string) {
	dir = filepath.Join(t.TempDir(), "read-api")
	c = newCluster(t, func(c *cluster) []*api.Object {
		c.taskPolicy = &api.TaskPolicy{ReadApi: true, BindMounts: []string{"/srv"}}
		c.readAPI = readapi.New(readapi.Config{Dir: dir, NodeID: c.node.Id, Logger: slog.New(slog.DiscardHandler)})
		proxy = c.task("host")
		for _, source := range []string{"/srv", "/var/run/docker.sock"} {
			proxy.Spec.Mounts = append(proxy.Spec.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_BIND, Source: source, Target: source})
		}
		change(c)
		return []*api.Object{store.Wrap(proxy), store.Wrap(storetest.Network("front", "default")), store.Wrap(storetest.Network("cards", "pci"))}
	})
	c.run()
	return c, proxy, dir
}

// socketOf returns the socket that the task got in place of the engine's.
func (c *cluster) socketOf(task *api.Task) string {
	c.t.Helper()
	c.awaitState(task.Id, api.TaskState_TASK_RUNNING)
	c.exec.mu.Lock()
	defer c.exec.mu.Unlock()
	mounts := c.exec.mounts[task.Id]
	if mounts[0].Socket != "" {
		c.t.Errorf("the task got a socket in place of %s", mounts[0].Source)
	}
	return mounts[1].Socket
}

// awaitNetworks waits until the socket's list of networks has the status and the text.
func (c *cluster) awaitNetworks(socket string, status int, text string) {
	c.t.Helper()
	dir, err := os.Open(filepath.Dir(socket))
	if err != nil {
		c.t.Fatal(err)
	}
	defer dir.Close()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(socket)))
	}}}
	c.await(fmt.Sprint("the answer ", status, " with ", text), func() bool {
		response, err := client.Get("http://socket/networks")
		if err != nil {
			c.t.Fatal(err)
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		if strings.Contains(string(body), "cards") {
			c.t.Fatalf("the task sees a network of another zone: %s", body)
		}
		return response.StatusCode == status && strings.Contains(string(body), text)
	})
}

func (c *cluster) awaitGone(path string) {
	c.t.Helper()
	c.await("the removal of "+path, func() bool { _, err := os.Stat(path); return os.IsNotExist(err) })
}

// The API follows the zone and its setting. When the task has ended, the manager stops pushing, and
// the node keeps nothing.
func TestReadAPI(t *testing.T) {
	c, proxy, dir := proxied(t, func(*cluster) {})
	socket := c.socketOf(proxy)
	c.awaitNetworks(socket, http.StatusOK, "front")
	turn := func(on bool) {
		zone := api.Clone(c.store.View().Zone("default"))
		zone.TaskPolicy.ReadApi = on
		c.put(zone)
	}
	turn(false)
	c.awaitNetworks(socket, http.StatusForbidden, "--docker-api read-only")
	c.awaitGone(filepath.Join(dir, "view"))
	turn(true)
	c.awaitNetworks(socket, http.StatusOK, "front")
	c.put(storetest.Network("later", "default", "pci"))
	c.awaitNetworks(socket, http.StatusOK, "later")
	c.setDesired(proxy.Id, api.TaskState_TASK_SHUTDOWN)
	c.awaitGone(dir)
}

// The view outlasts the session, but neither the zone's offline limit nor the node's membership.
func TestReadAPIWithoutManager(t *testing.T) {
	for name, end := range map[string]func(*cluster){
		"offline limit": func(c *cluster) { c.offline.(*fakeOffline).reach() },
		"eviction":      func(c *cluster) { c.agent.StopAll(c.t.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			c, proxy, dir := proxied(t, func(c *cluster) { c.offline = newFakeOffline() })
			socket := c.socketOf(proxy)
			c.awaitNetworks(socket, http.StatusOK, "front")
			c.mu.Lock()
			c.isAway = true
			c.mu.Unlock()
			c.agent.Redial()
			c.await("the end of the session", func() bool { manager, _ := c.agent.Session(); return manager == "" })
			c.awaitNetworks(socket, http.StatusOK, "front")
			end(c)
			c.awaitGone(dir)
		})
	}
}

func TestEngineSocketKeepsItsMeaning(t *testing.T) {
	c, proxy, dir := proxied(t, func(c *cluster) { c.taskPolicy.BindMounts = []string{"/srv", "/var/run/docker.sock"} })
	if socket := c.socketOf(proxy); socket != "" {
		t.Errorf("in a zone that allows the engine's socket, the task got %s", socket)
	}
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("Stat(%s) = %v, want that the node has no view", dir, err)
	}
}

// A node that cannot or may not serve the API never mounts the engine's socket instead.
func TestNoSocketInPlaceOfReadAPI(t *testing.T) {
	for cause, change := range map[string]func(*cluster){
		"does not allow tasks to mount":    func(c *cluster) { c.taskPolicy.ReadApi = false },
		"does not serve the read-only API": func(c *cluster) { c.readAPI = nil },
	} {
		c, proxy, _ := proxied(t, change)
		if c.awaitRejection(proxy.Id, cause); c.exec.starts() > 0 {
			t.Errorf("%s: the task was started", cause)
		}
	}
}
