package volumes

import (
	"testing"
	"time"

	"warden/api"
	"warden/internal/running/volumelabel"
)

func TestDifferences(t *testing.T) {
	place := &api.VolumePlace{Volume: "data", Zone: "prod", ClusterId: "c", Slot: "db.1"}
	for label, want := range map[volumelabel.Label]string{
		{}:                             "",
		{Volume: "data", Zone: "prod"}: "",
		{Volume: "data", Zone: "prod", Cluster: "c", Slot: "db.1"}: "",
		{Volume: "logs", Zone: "prod", Cluster: "c", Slot: "db.1"}: "volume logs",
		{Volume: "data", Zone: "test", Cluster: "c", Slot: "db.1"}: "volume data in zone test",
		{Volume: "data", Zone: "prod", Cluster: "d", Slot: "db.2"}: "volume data of slot db.2 of cluster d",
	} {
		if got, _ := differences(label, place); got != want {
			t.Errorf("differences(%v) = %q, want %q", label, got, want)
		}
	}
}

func TestFirstHintUndoesOnlyTheMistake(t *testing.T) {
	type restore struct {
		minute  int
		foreign bool
	}
	for name, c := range map[string]struct {
		restores []restore
		took     time.Duration
		want     int
	}{
		"the wrong file twice":           {[]restore{{0, true}, {1, true}}, 0, 0},
		"two files without labels":       {[]restore{{0, false}, {1, false}}, 0, 0},
		"a large file twice":             {[]restore{{0, false}, {61, false}}, time.Hour, 0},
		"wrong, then an old backup":      {[]restore{{0, true}, {1, false}}, 0, 0},
		"right, then wrong":              {[]restore{{0, false}, {1, true}}, 0, 1},
		"right, then wrong twice":        {[]restore{{0, false}, {1, true}, {2, true}}, 0, 1},
		"the same backup hours later":    {[]restore{{0, false}, {300, false}}, 0, 1},
		"a migration, hours, then wrong": {[]restore{{0, true}, {300, true}}, 0, 1},
	} {
		var series []*api.ReplacedCopy
		foreign := false
		for _, r := range c.restores {
			series, foreign = append(series, &api.ReplacedCopy{ReplacedNs: int64(r.minute) * int64(time.Minute), Foreign: foreign}), r.foreign
		}
		if got := beforeSlip(series, foreign, c.took); got != c.want {
			t.Errorf("beforeSlip(%s) = %d, want %d", name, got, c.want)
		}
	}
}
