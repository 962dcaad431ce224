package dispatcher

import (
	"errors"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// Size limits for the messages that a node sends, in bytes.
const (
	describeMessageMax = 128 << 10 // the largest allowed labels need 40 KiB
	ackMessageMax      = 1 << 10
	// An agent sends up to 128 KiB of reports plus one more report, or its description.
	reportMessageMax = 256 << 10
	renewMessageMax  = warden.CSRBytesMax + 1<<10
	lineMessageMax   = warden.LogLineMax + 1<<10
	emptyMessageMax  = 1 << 10
	// A node sends an index and a checksum for each of up to warden.NetworksMax scopes.
	haveMessageMax  = 512 << 10
	checkMessageMax = 256 << 10
)

func recvMax(bytes int) grpc.CallOption { return grpc.MaxCallRecvMsgSize(bytes) }

// watched is a connection that calls closed the first time it is closed. Either this package closes
// it, or gRPC does after the first error on the connection.
type watched struct {
	net.Conn
	once   sync.Once
	closed func()
}

// Close closes the connection.
func (w *watched) Close() error {
	w.once.Do(w.closed)
	return w.Conn.Close()
}

// cutShort returns the error to report when a stream has ended although the node should have kept
// it open. err is the error from Recv, and may be nil.
func cutShort(err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return warden.Errorf(warden.CodeUnavailable, "", "the node ended the stream")
	}
	return api.FromError(err)
}
