package servicespec_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/servicespec"
)

func TestSchedulesGetTheSpellingOfEveryManager(t *testing.T) {
	for _, c := range []struct {
		typed, current, want string
		warnings             int
	}{
		{`cron:"*/60 * * * Monday\r"`, ``, `cron:"0 * * * mon"`, 0},
		{`cron:"*/90 * */2 * mon"`, ``, `cron:"0 * */2 * mon"`, 2},
		{`cron:"@every 1s"`, ``, `every_ns:1000000000`, 1},
		{`cron:"CRON_TZ=Asia/Tokyo @daily" time_zone:"UTC"`, `time_zone:"UTC"`, `cron:"@daily" time_zone:"Asia/Tokyo"`, 0},
		{`cron:"TZ=Asia/Tokyo @daily" time_zone:"UTC"`, ``, `cron:"tz=asia/tokyo @daily" time_zone:"UTC"`, 0},
	} {
		const job = `task{image:"host"} schedule{`
		opt := servicespec.Options{Current: parse(t, job+c.current+"}")}
		got, warnings, err := servicespec.Complete(t.Context(), parse(t, job+c.typed+"}"), opt)
		if err != nil || !proto.Equal(got.Schedule, parse(t, job+c.want+"}").Schedule) || len(warnings) != c.warnings {
			t.Errorf("Complete(%s) = %v, %v, %v, want %s and %d warnings", c.typed, got.GetSchedule(), warnings, err, c.want, c.warnings)
		}
	}
}
