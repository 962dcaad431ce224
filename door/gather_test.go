package door_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"testing"

	"warden"
	"warden/door"
)

// No byte stays behind, whether a write ends inside a record or with it.
func TestGatheredWritesArriveWhole(t *testing.T) {
	client, server := onLoopback(t, nil).connect(t, warden.DoorNode)
	conn := door.Gather(client)
	for _, size := range []int{1, 16 << 10, 16<<10 + 1, 32 << 10, 63 << 10, 5, 1 << 20} {
		sent, got, wrote := make([]byte, size), make([]byte, size), make(chan int)
		rand.Read(sent)
		go func() {
			n, _ := conn.Write(sent)
			wrote <- n
		}()
		_, err := io.ReadFull(server, got)
		if n := <-wrote; n != size || err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("Write(%d bytes) = %d; reading them = %v, and they are equal: %v", size, n, err, bytes.Equal(got, sent))
		}
	}
}
