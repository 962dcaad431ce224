package door_test

import (
	"errors"
	"net"
	"testing"
	"time"

	"warden"
	"warden/door"
)

// Without keepalive probes, an idle peer looks like a lost path, and the kernel never ends the
// connection.
func TestWatchPathClosesASilentConnection(t *testing.T) {
	t.Parallel()
	client, server := onLoopback(t, nil).connect(t, warden.DoorNode)
	err := errors.Join(client.NetConn().(interface{ SetKeepAlive(bool) error }).SetKeepAlive(false),
		door.Raw(server).(*net.TCPConn).SetKeepAlive(false),
		client.SetReadDeadline(time.Now().Add(time.Minute)))
	if err != nil {
		t.Fatal(err)
	}
	door.WatchPath(client)
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Read = %v, want that the connection was closed", err)
	}
}
