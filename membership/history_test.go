package membership

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// heldOnlyBy returns a range of the records 10 to 100 that this manager holds and no other does, or
// nil if there is none.
func TestHeldOnlyBy(t *testing.T) {
	spans := func(ends ...uint64) (all []*api.AuditSpan) {
		for i := 0; i < len(ends); i += 2 {
			all = append(all, &api.AuditSpan{From: ends[i], To: ends[i+1]})
		}
		return all
	}
	for _, c := range []struct {
		own, others []*api.AuditSpan
		want        *api.AuditSpan
	}{
		{nil, nil, nil},
		{spans(1, 200), nil, spans(10, 100)[0]},
		{spans(1, 200), spans(10, 100), nil},
		{spans(1, 100), spans(51, 100), spans(10, 50)[0]},
		{spans(1, 100), spans(51, 100, 1, 50), nil},
		{spans(1, 100), spans(52, 100, 1, 50, 20, 30), spans(51, 51)[0]},
		{spans(1, 100), spans(1, 99), spans(100, 100)[0]},
		{spans(1, 40, 61, 100), spans(1, 40, 61, 100), nil},
		{spans(1, 40, 61, 100), spans(61, 1<<64-1), spans(10, 40)[0]},
	} {
		if got := heldOnlyBy(c.own, c.others, 10, 100); !proto.Equal(got, c.want) {
			t.Errorf("heldOnlyBy(%v, %v, 10, 100) = %v, want %v", c.own, c.others, got, c.want)
		}
	}
}
