package upgrade

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden/api"
	"warden/test/testcluster"
)

var runningSince = regexp.MustCompile(`(Running) .*`)

// describe returns what these commands of wardenctl print, in a form that can be compared: the
// lines of each command are sorted, and the age of tasks is left out.
func describe(at interface{ Ctl(...string) string }, commands [][]string) string {
	var b strings.Builder
	for _, args := range commands {
		lines := strings.Split(strings.TrimSpace(at.Ctl(args...)), "\n")
		slices.Sort(lines)
		fmt.Fprintf(&b, "%s:\n%s\n", strings.Join(args[:2], " "), strings.Join(lines, "\n"))
	}
	return runningSince.ReplaceAllString(b.String(), "$1")
}

// awaitStatus waits until `wardenctl status` finds the cluster well, and returns the output. The
// command fails during an election, and while a task starts or a node reconnects.
func awaitStatus(t *testing.T, at testcluster.Commander, args ...string) (status string) {
	t.Helper()
	testcluster.Await(t, time.Minute, func() error {
		out, stderr, code := at.Try(append([]string{"status"}, args...)...)
		if status = out; code != 0 || out == "" {
			return fmt.Errorf("status = exit %d\n%s%s", code, out, stderr)
		}
		return nil
	})
	return status
}

// awaitSameRecords waits until the managers at two sockets derive the same records from the log.
// last is the highest kind of record that the old manager can list.
func awaitSameRecords(t *testing.T, newSocket, oldSocket string, last api.Kind) {
	t.Helper()
	testcluster.Await(t, 30*time.Second, func() error {
		for number, name := range api.Kind_name {
			kind := api.Kind(number)
			if kind == 0 || kind > last {
				continue
			}
			if a, b := records(t, newSocket, kind), records(t, oldSocket, kind); a != b {
				return fmt.Errorf("%s: the new manager has\n%s\nand the old one\n%s", name, a, b)
			}
		}
		return nil
	})
}

// dial connects to a daemon's socket. The caller closes the connection.
func dial(t *testing.T, socket string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// records returns all records of a kind from the replica of one manager, with the fields that an
// old manager does not know.
func records(t *testing.T, socket string, kind api.Kind) string {
	t.Helper()
	conn := dial(t, socket)
	defer conn.Close()
	reply, err := api.NewControlClient(conn).List(t.Context(), &api.ListRequest{Kind: kind, Local: true})
	if err != nil {
		t.Fatalf("listing %s at %s: %v", kind, socket, err)
	}
	var lines []string
	for _, o := range reply.Objects {
		// String varies its spaces from build to build
		lines = append(lines, strings.ReplaceAll(o.String(), "  ", " "))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}
