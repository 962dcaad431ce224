package volumes

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
)

// impatientManager fails the test if the client is silent for too long.
type impatientManager struct {
	api.Control_RestoreVolumeClient
	t    *testing.T
	last time.Time
}

func (m *impatientManager) Context() context.Context { return m.t.Context() }

func (m *impatientManager) Send(*api.RestoreVolumeInput) error {
	if pause := time.Since(m.last); pause >= api.TransferSilence {
		m.t.Errorf("the client was silent for %s", pause)
	}
	m.last = time.Now()
	return nil
}

func TestASlowPipeKeepsTheCallAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		time.AfterFunc(pauseMax-time.Second, func() { w.Close() })
		run := &transfer{progress: ui.NewByteProgress(io.Discard, "Copied", true)}
		run.upload(&impatientManager{t: t, last: time.Now()}, nil, r)
		run.sending.Wait()
	})
}

func TestAHungPipeEndsTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer time.AfterFunc(time.Hour, func() { w.Close() }).Stop()
		ctx, cancel := context.WithCancelCause(t.Context())
		context.AfterFunc(ctx, func() { r.Close() })
		run := &transfer{progress: ui.NewByteProgress(io.Discard, "Copied", true), cancel: cancel}
		run.upload(&impatientManager{t: t, last: time.Now()}, nil, r)
		if run.sending.Wait(); context.Cause(ctx) != errPaused {
			t.Errorf("upload(a silent pipe) ends with %v, want %v", context.Cause(ctx), errPaused)
		}
	})
}
