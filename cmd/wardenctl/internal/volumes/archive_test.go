package volumes

import (
	"bytes"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
)

// A node refuses an archive whose size does not fit on its disk.
func TestArmorDoesNotCountAsData(t *testing.T) {
	const size = 3 * headBytes
	binary := make([]byte, size)
	armored := pem.EncodeToMemory(&pem.Block{Type: "AGE ENCRYPTED FILE", Bytes: binary})
	for name, data := range map[string][]byte{
		"binary": binary, "armored": armored, "CRLF": bytes.ReplaceAll(armored, []byte("\n"), []byte("\r\n")),
	} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		in, err := openInput(&cobra.Command{}, path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := (&archive{input: in}).size(); got > size || got < size*99/100 {
			t.Errorf("size(%s) = %d, want %d or a little less", name, got, size)
		}
		in.Close()
	}
}
