package volumes

import (
	"testing"

	"warden/api"
	"warden/internal/volumelabel"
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
