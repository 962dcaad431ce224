package api

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	"warden"
)

const (
	// TransferChunkMax bounds the data in one message of a volume's transfer, in bytes. For a
	// message above 32 KiB, gRPC clears a buffer of 1 MiB, so a message should nearly fill that.
	TransferChunkMax = 1<<20 - 32<<10
	// TransferSilence is how long a transfer waits for a peer that neither sends nor reads.
	TransferSilence = time.Minute
)

// Shares reports whether the slot owns the volume, or has shared it before it was moved.
func (v *Volume) Shares(service string, slot uint64) bool {
	return v.GetServiceName() == service && v.GetSlot() == slot ||
		slices.ContainsFunc(v.GetSharers(), func(s *VolumeSlot) bool { return s.GetServiceName() == service && s.GetSlot() == slot })
}

// Text says why tasks cannot use the volume with this name.
func (h *VolumeHold) Text(volume string) string {
	return "a " + h.GetPurpose() + " of volume " + volume + " is under way"
}

// TransferStream is the server's end of Session.TransferVolume or Peer.RelayTransfer.
type TransferStream = grpc.BidiStreamingServer[TransferInput, TransferOutput]

// TransferCall is the caller's end of a transfer that a node has accepted. One goroutine may call
// Send while another calls Recv. A silent node is noticed only during Recv.
type TransferCall struct {
	// Ready is the message with the receipt READY.
	Ready *TransferOutput

	stream grpc.BidiStreamingClient[TransferInput, TransferOutput]
	ctx    context.Context
	end    context.CancelCauseFunc
}

// OpenTransfer sends start through call, which is Session.TransferVolume or Peer.RelayTransfer of a
// client, and waits until the node is ready. The call lasts until ctx ends or Close is called.
func OpenTransfer(ctx context.Context, start *TransferStart,
	call func(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[TransferInput, TransferOutput], error)) (*TransferCall, error) {
	c := &TransferCall{}
	c.ctx, c.end = context.WithCancelCause(ctx)
	defer time.AfterFunc(TransferSilence, c.giveUp).Stop()
	var err error
	if c.stream, err = call(c.ctx, grpc.MaxCallRecvMsgSize(TransferChunkMax+32<<10), ReuseTransferData()); err == nil {
		c.Send(&TransferInput{Start: start})
	}
	for err == nil && c.Ready.GetReceipt() == nil {
		c.Ready, err = c.Recv()
	}
	if err != nil {
		c.Close()
		return nil, FromError(Unfinished(err))
	}
	return c, nil
}

// Unfinished turns the regular end of a stream into an error, for a caller that awaits a message.
func Unfinished(err error) error {
	if errors.Is(err, io.EOF) {
		return warden.Errorf(warden.CodeUnavailable, "", "the call ended before the work was done")
	}
	return err
}

func (c *TransferCall) giveUp() {
	c.end(warden.Errorf(warden.CodeUnavailable, "", "nothing has come from the node for %s", TransferSilence))
}

// Send sends a message, and reports whether the call is still open. If it is not, Recv says why.
func (c *TransferCall) Send(in *TransferInput) bool { return c.stream.Send(in) == nil }

// Recv returns the next message, or io.EOF if the node has ended the call without an error. See
// ReuseTransferData for how long the message's data is valid.
func (c *TransferCall) Recv() (*TransferOutput, error) {
	defer time.AfterFunc(TransferSilence, c.giveUp).Stop()
	out, err := c.stream.Recv()
	if err != nil && c.ctx.Err() != nil {
		return nil, context.Cause(c.ctx)
	}
	return out, FromError(err)
}

// Close ends the call.
func (c *TransferCall) Close() { c.end(nil) }

// Done returns a channel that is closed when Close is called or the call's context ends.
func (c *TransferCall) Done() <-chan struct{} { return c.ctx.Done() }

// Relay passes messages between the call and from, beginning with Ready, and closes the call.
func (c *TransferCall) Relay(from TransferStream) error {
	defer c.Close()
	go func() { // ends with from, which ends when its handler returns
		for in, err := from.Recv(); err == nil && c.Send(in); {
			in, err = from.Recv()
		}
	}()
	for out := c.Ready; ; {
		err := from.Send(out)
		if err == nil {
			out, err = c.Recv()
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
