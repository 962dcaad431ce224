package tcpport

import (
	"errors"
	"net"
	"os"
	"testing"

	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestCloseFreesThePortDespiteACopy(t *testing.T) {
	address := testcluster.Address(2377)
	l, err := Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	// A forked child has such a copy.
	copied, err := l.(interface{ File() (*os.File, error) }).File()
	if err != nil {
		t.Fatal(err)
	}
	defer copied.Close()
	ended := make(chan error)
	go func() {
		_, err := l.Accept()
		ended <- err
	}()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept = %v, want net.ErrClosed", err)
	}
	again, err := Listen(address)
	if err != nil {
		t.Fatalf("Listen after Close = %v", err)
	}
	again.Close()
}
