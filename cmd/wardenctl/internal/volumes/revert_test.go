package volumes

import (
	"strings"
	"testing"

	"warden/api"
)

func TestTheListOfCopies(t *testing.T) {
	for format, want := range map[string]string{
		"":     "1970-01-01T00:00:01Z   restore   1970-01-02T00:00:01Z   *\n",
		"json": `{"By":"restore","Default":true,"KeptUntil":"1970-01-02T00:00:01Z","Replaced":"1970-01-01T00:00:01Z"}` + "\n",
	} {
		var out strings.Builder
		err := writeReplaced(&out, []*api.ReplacedCopy{{ReplacedNs: 1e9, Default: true}}, format)
		if err != nil || !strings.HasSuffix(out.String(), want) {
			t.Errorf("writeReplaced(%q) = %q, %v, want %q", format, &out, err, want)
		}
	}
}
