package volumes

import (
	"bytes"
	"context"
	"io"
	"sync"
	"time"

	"filippo.io/age"

	"warden"
	"warden/api"
	"warden/internal/durable"
)

// send begins to upload the archive to the node that has sent the receipt READY.
func (t *transfer) send(stream api.Control_RestoreVolumeClient, a *archive, ready *api.VolumeReceipt) error {
	to, err := age.ParseHybridRecipient(ready.Recipient)
	if err != nil {
		return warden.Errorf(warden.CodeInvalid, "", "the node's key is malformed")
	}
	content, key, err := a.encrypted(a.strip > 0)
	if err != nil {
		return err
	}
	defer clear(key)
	wrapping, err := age.EncryptReader(bytes.NewReader(key), to)
	if err != nil {
		return err
	}
	wrapped, err := io.ReadAll(wrapping)
	if err != nil {
		return err
	}
	if a.file == nil { // The end of the call must not wait for the pipe's writer.
		context.AfterFunc(stream.Context(), func() { a.Close() })
	}
	t.sending.Go(func() { t.upload(stream, wrapped, content) })
	return nil
}

// encrypted returns the archive as an age file, and a copy of that file's key. With repack, the
// file holds the result of a.tar.
func (a *archive) encrypted(repack bool) (content io.Reader, key []byte, err error) {
	switch content = a.all(); {
	case repack:
		if content, err = a.tar(content); err != nil {
			return nil, nil, err
		}
	case a.key != nil:
		return a.content(), bytes.Clone(a.key), nil
	}
	// Without a separate file key, the node would treat the upload as a move.
	once, err := age.GenerateHybridIdentity()
	if err == nil {
		content, err = age.EncryptReader(content, once.Recipient())
	}
	if err != nil {
		return nil, nil, err
	}
	var start bytes.Buffer
	header, err := age.ExtractHeader(io.TeeReader(content, &start))
	if err == nil {
		key, err = age.DecryptHeader(header, once)
	}
	return io.MultiReader(&start, content), key, err
}

// pauseMax is how long a silent input may keep the volume's tasks stopped.
const pauseMax = 10 * time.Minute

var errPaused = warden.Hint(
	warden.Errorf(warden.CodeInvalid, "", "the archive has stalled for %g minutes; the volume still has its old data", pauseMax.Minutes()),
	tasksRestart+"; save the archive in a file, and restore that file")

// upload sends the key and the archive, until the call ends.
func (t *transfer) upload(stream api.Control_RestoreVolumeClient, key []byte, archive io.Reader) {
	var mu sync.Mutex // held during Send
	send := func(in *api.TransferInput) (goOn bool) {
		mu.Lock()
		defer mu.Unlock()
		return stream.Send(&api.RestoreVolumeInput{Input: in}) == nil && !in.End
	}
	goOn := send(&api.TransferInput{Key: key})
	ctx, stop := context.WithCancel(stream.Context())
	defer stop()
	// The manager disconnects a silent client, but a pipe may pause for longer.
	t.sending.Go(func() {
		for warden.Sleep(ctx, api.TransferSilence/4) && send(&api.TransferInput{}) {
		}
	})
	for buffer := make([]byte, api.TransferChunkMax); goOn; {
		paused := time.AfterFunc(pauseMax, func() { t.cancel(errPaused) })
		n, err := io.ReadFull(archive, buffer)
		paused.Stop()
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			if warden.CodeOf(err) != warden.CodeCorrupt {
				err = durable.InputError("reading the archive", err)
			}
			if ctx.Err() == nil {
				t.cancel(err)
			}
			return
		}
		t.progress.Add(n)
		goOn = send(&api.TransferInput{Data: buffer[:n], End: err != nil})
	}
}
