package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestTableOfProcesses holds the table in docs/secure/security.md against /proc, on a manager
// without root and on a worker whose tasks need every kind of child. Only root may execute the
// worker's binary.
func TestTableOfProcesses(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	table, err := bed.ProcessTable("../..")
	if err != nil {
		t.Fatal(err)
	}
	m, dir := b.Host("m1", bed.WithUser(4711)), t.TempDir()
	const prepare = `install -m 700 "$1/warden" "$1/wardenctl" .
		cp "$2" echo && mkdir tmp && tar -cf layer.tar echo tmp && sum=$(sha256sum layer.tar | cut -c-64)
		printf '{"os":"linux","architecture":"%s","rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' $3 $sum >config.json
		echo '[{"Config":"config.json","Layers":["layer.tar"]}]' >manifest.json
		tar -cf image.tar manifest.json config.json layer.tar`
	if out, err := m.Run("env", "--chdir", dir, "sh", "-ec", prepare, "sh", testcluster.Bin(t), b.Echo(), runtime.GOARCH); err != nil {
		t.Fatalf("preparing the worker's files: %v\n%s", err, out)
	}
	m.Start()
	w := b.Hosts([]string{"w1"}, bed.WithPrograms(dir))[0]
	b.Form([]*bed.Host{m}, []*bed.Host{w})
	b.Echo(w)
	m.Ctl("zone", "update", "--docker-api", "read-only", "default")
	m.Ctl("network", "create", "back")
	serve(m, "web", 1, "--network", "back", "--identity", "--mount", "type=bind,source=/var/run/docker.sock,target=/srv/docker.sock")
	m.Ctl("service", "create", "--detach", "--name", "image", "docker-archive:"+filepath.Join(dir, "image.tar"), "/echo", "serve", "image", "80")
	silentRegistry, err := w.Listen("127.0.0.1:5999")
	if err != nil {
		t.Fatal(err)
	}
	defer silentRegistry.Close()
	m.Ctl("service", "create", "--detach", "--name", "pulling", "--no-resolve-image", "127.0.0.1:5999/late")

	testcluster.Await(t, limit, func() error {
		onManager, errManager := m.MatchProcesses(table)
		onWorker, errWorker := w.MatchProcesses(table)
		err := errors.Join(errManager, errWorker)
		_, noKernelTunnel := os.Stat("/sys/module/wireguard")
		for _, row := range table {
			switch {
			case slices.Contains(onManager, row), slices.Contains(onWorker, row):
			case strings.Contains(row.Process, "internal-shares"):
			// TestShares in test/vm checks this row.
			case strings.Contains(row.Process, "internal-tunnel") && noKernelTunnel == nil:
			default:
				err = errors.Join(err, fmt.Errorf("no process matches the row %q", row.Process))
			}
		}
		return err
	})
}
