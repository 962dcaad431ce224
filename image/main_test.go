package image_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"warden/image"
	"warden/test/leaktest"
)

// TestMain gives the tests a trust store of their own, which has the CA of httptest alone: the
// daemon, too, takes registries' CAs from the host's. Processes that tests start of this program do
// one thing and end.
func TestMain(m *testing.M) {
	if os.Getenv(image.OwnNetworkVariable) == "" {
		image.StayOnLoopback()
	}
	image.MainOfTests()
	if do, ok := children[os.Getenv("IMAGE_TEST_CHILD")]; ok {
		do()
		return
	}
	dir, err := os.MkdirTemp("", "image-test-")
	if err != nil {
		log.Fatal(err)
	}
	leaktest.AtEnd(func() { os.RemoveAll(dir) })
	s := httptest.NewTLSServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	s.Close()
	path := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600); err != nil {
		log.Fatal(err)
	}
	os.Setenv("SSL_CERT_FILE", path)
	os.Setenv("SSL_CERT_DIR", dir)
	leaktest.AtEnd(image.CloseConnections)
	leaktest.Main(m)
}

// children are what this program does in the place of tests.
var children = map[string]func(){"get": childGet, "hold": childHold, "full": childFull, "room": childRoom, "proxied": childProxied,
	"names": childNames, "cas": childCAs}

func check(err error) {
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}
