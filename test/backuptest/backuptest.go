// Package backuptest builds the states that the tests and benchmarks of backups and restores use.
// A state is in a real store on disk, has real keys, and is made by commands, so it has an audit
// log.
package backuptest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/clusterkeys"
	"warden/store"
	"warden/store/storetest"
)

// Cluster is the store of a single manager, whose host name is m1.
type Cluster struct {
	*store.Store
	ID, NodeID string
	Key        *age.HybridIdentity // the backup key
}

// New returns a cluster with a backup key and nothing else. Its store is closed when the test ends.
func New(t testing.TB) *Cluster {
	t.Helper()
	key, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{ID: warden.NewID(), NodeID: warden.NewID(), Key: key}
	record, _, err := clusterkeys.NewRecord(c.ID, clusterkeys.Maker{Now: time.Now(), LeafTTL: warden.LeafTTLDefault})
	if err != nil {
		t.Fatal(err)
	}
	public := key.Recipient().String()
	record.BackupRecipients = []*api.BackupRecipient{{Id: api.BackupKeyID(public), Key: public}}
	manager := storetest.Manager(c.NodeID)
	manager.Hostname = "m1"
	_, transport := raft.NewInmemTransport(raft.ServerAddress(c.NodeID))
	c.Store, err = store.Bootstrap(
		store.Config{ClusterID: c.ID, NodeID: c.NodeID, Dir: t.TempDir() + "/raft", Sealer: storetest.NewKeyring(t), Transport: transport, Heartbeat: 20 * time.Millisecond,
			// A benchmark would take raft's own snapshots for its costs.
			SnapshotThreshold: 1 << 40},
		storetest.Command(store.Put(record, 0), store.Put(storetest.Zone(warden.DefaultZone), 0), store.Put(manager, 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(context.Background()) })
	return c
}

// Filled returns a cluster with secrets of 1 KiB and running tasks. For each 100 tasks it has one
// worker, and one service that uses a secret. It needs at least one secret.
func Filled(t testing.TB, tasks, secrets int) *Cluster {
	t.Helper()
	const replicas = 100
	c := New(t)
	token := storetest.Token(api.Role_ROLE_WORKER)
	storetest.Propose(t, c.Store, store.Put(token, 0))
	var ops []*api.Operation
	var references []*api.SecretReference
	for i := range secrets {
		secret, version := storetest.Sealed(t, c.View().Cluster(), fmt.Sprint("secret", i), strings.Repeat("x", 1<<10))
		ops, references = append(ops, store.Put(secret, 0), store.Put(version, 0)), append(references, storetest.Reference(secret))
	}
	for batch := range slices.Chunk(ops, 200) {
		storetest.Propose(t, c.Store, batch...)
	}
	for i := range tasks / replicas {
		node := storetest.Node(fmt.Sprint("w", i), token)
		service := storetest.Service(fmt.Sprint("service", i), warden.DefaultZone, references[i%secrets])
		service.Spec.Replicas = replicas
		storetest.Propose(t, c.Store, append(storetest.Join(node), store.Put(service, 0))...)
		var puts, reports []*api.Operation
		for slot := range uint64(replicas) {
			task := storetest.Placed(storetest.Task(c.View().Service(service.Id), slot+1), node.Id)
			puts, reports = append(puts, store.Put(task, 0)), append(reports, storetest.Report(task, api.TaskState_TASK_RUNNING))
		}
		storetest.Propose(t, c.Store, puts...)
		storetest.Propose(t, c.Store, reports...)
	}
	return c
}

// Source returns the cluster's newest state for backup.Write.
func (c *Cluster) Source() backup.Source {
	return backup.Source{NodeID: c.NodeID, View: c.View(), Log: c.Audit()}
}
