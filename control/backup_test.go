package control_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"

	"filippo.io/age"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/test/agetest"
)

func newRecipient(t *testing.T) *api.AddBackupRecipientRequest {
	key, err := agetest.ClassicKey()
	if err != nil {
		t.Fatal(err)
	}
	return &api.AddBackupRecipientRequest{Key: key.Recipient().String()}
}

// Adding a key twice gives one recipient, names are unique, and the number is limited. A
// post-quantum key may replace the classic keys, but not join them.
func TestBackupRecipients(t *testing.T) {
	w := newWorld(t)
	add := func(r *api.AddBackupRecipientRequest, code warden.Code, count int) {
		t.Helper()
		_, err := call(t.Context(), w.Server, "AddBackupRecipient", r)
		wantError(t, "AddBackupRecipient", err, code)
		if got := w.store.View().Cluster().BackupKeyIDs(); len(got) != count {
			t.Fatalf("the recipients are %v, want %d", got, count)
		}
	}
	first := newRecipient(t)
	add(first, "", 1)
	add(&api.AddBackupRecipientRequest{Key: first.Key, Name: "safe"}, "", 1)
	add(&api.AddBackupRecipientRequest{Key: newRecipient(t).Key, Name: "safe"}, warden.CodeExists, 1)
	for n := 2; n <= warden.BackupRecipientsMax; n++ {
		add(newRecipient(t), "", n)
	}
	add(newRecipient(t), warden.CodeTooLarge, warden.BackupRecipientsMax)
	do[*api.ChangeReply](t, w.Server, "RemoveBackupRecipient", &api.ReferenceRequest{Reference: "safe"})
	hybrid, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	add(&api.AddBackupRecipientRequest{Key: hybrid.Recipient().String()}, warden.CodeInvalid, warden.BackupRecipientsMax-1)
	add(&api.AddBackupRecipientRequest{Key: hybrid.Recipient().String(), Replace: true}, "", 1)
}

// backupClient is the client's end of CreateBackup.
type backupClient struct {
	grpc.ServerStream
	local, stalls, losesFile bool

	ctx  context.Context
	next *api.BackupInput
}

func (c *backupClient) Context() context.Context { return c.ctx }

func (c *backupClient) Recv() (in *api.BackupInput, _ error) {
	if in, c.next = c.next, nil; in == nil {
		return nil, io.EOF
	}
	return in, nil
}

func (c *backupClient) Send(out *api.BackupOutput) error {
	if c.stalls {
		<-c.ctx.Done()
	}
	if out.Summary != nil && !c.losesFile {
		c.next = &api.BackupInput{StoredSha256: out.Summary.Sha256}
	}
	return c.ctx.Err()
}

func takeBackup(t *testing.T, s *control.Server, c backupClient) error {
	c.ctx, c.next = t.Context(), &api.BackupInput{Local: c.local}
	return api.FromError(s.As(root).CreateBackup(&c))
}

func TestOnlyAStoredAndCurrentBackupCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		do[*api.ChangeReply](t, w.Server, "AddBackupRecipient", newRecipient(t))
		wantError(t, "CreateBackup that is not stored", takeBackup(t, w.Server, backupClient{losesFile: true}), warden.CodeInvalid)
		w.config.Audit.CatchUp = func(context.Context) error { return warden.Errorf(warden.CodeNoLeader, "", "no leader") }
		alone := control.New(w.config)
		wantError(t, "CreateBackup without a leader", takeBackup(t, alone, backupClient{}), warden.CodeNoLeader, "--local")
		wantError(t, "CreateBackup --local", takeBackup(t, alone, backupClient{local: true}), "")
		if last := w.store.View().LastBackup(); last != 0 {
			t.Errorf("LastBackup = %d, want none", last)
		}
		wantError(t, "CreateBackup", takeBackup(t, w.Server, backupClient{}), "")
		var snapshot bytes.Buffer
		if err := w.store.View().Write(&snapshot); err != nil {
			t.Fatal(err)
		}
		if s, err := store.ReadState(&snapshot); err != nil || s.View().LastBackup() != w.store.View().Time() {
			t.Errorf("a snapshot (%v) lacks the time of the backup", err)
		}
	})
}

func TestStalledBackupsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		do[*api.ChangeReply](t, w.Server, "AddBackupRecipient", newRecipient(t))
		ended := make(chan error)
		for range 3 {
			go func() { ended <- takeBackup(t, w.Server, backupClient{stalls: true}) }()
		}
		for _, code := range []warden.Code{warden.CodeLimited, warden.CodeTimeout, warden.CodeTimeout} {
			wantError(t, "CreateBackup of a stalled client", <-ended, code)
		}
		wantError(t, "the next CreateBackup", takeBackup(t, w.Server, backupClient{}), "")
	})
}
