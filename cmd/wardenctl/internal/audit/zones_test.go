package audit

import (
	"testing"

	"warden/audit"
	"warden/store/auditlog"
	"warden/test/backuptest"
)

func TestEveryChangeOfAZoneHasDetails(t *testing.T) {
	c := backuptest.New(t)
	c.WalkZoneSettings(t, func(t *testing.T, change func()) {
		from := c.Audit().Size() + 1
		change()
		var details string
		err := c.Audit().Scan(t.Context(), auditlog.Range{From: from, To: c.Audit().Size()}, func(_ uint64, line []byte) error {
			r, err := audit.ParseRecord(line)
			for _, o := range r.GetObjects() {
				details += auditDetails(o, false)
			}
			return err
		})
		if err != nil || details == "" {
			t.Errorf("Scan() = %v with the details %q, want some details", err, details)
		}
	})
}
