package bed_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestWrongClockHoldsNoWorker: to a follower whose clock is far ahead, a worker's certificate looks
// expired. The follower must refuse the worker, so that the worker tries another manager. It must
// not make the worker wait for an approval.
func TestWrongClockHoldsNoWorker(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	m, w := b.Cluster(3, 1)
	lead := awaitLeader(t, m[0], m)
	wrong := m[(slices.Index(m, lead)+1)%3]
	w[0].Stop()
	wrong.Skew(400 * day)
	testcluster.AwaitOutput(t, lead, wrong.Name+`.*its clock is`, "status")
	b.Partition(w, b.Others(w[0], wrong))
	w[0].Start()
	testcluster.Await(t, limit, func() error {
		log, err := os.ReadFile(wrong.Log)
		if strings.Contains(string(log), "ip="+w[0].IP+" renew_only=true") {
			t.Fatalf("%s holds %s in a session that only renews its certificate", wrong.Name, w[0].Name)
		}
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, "remote="+w[0].IP+" ") && strings.Contains(line, "that of the leader") {
				return nil
			}
		}
		return errors.Join(err, errors.New("the worker has not been refused"))
	})
	b.Heal()
	testcluster.AwaitOutput(t, lead, w[0].Name+" Ready", "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
}
