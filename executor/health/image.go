//go:build !taskhelper

// The helper of executor/process is built without this file. The packages behind its import compile
// patterns when a program starts, which every supervisor and init would keep in memory.

package health

import (
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"

	"warden/taskspec"
)

// OfImage converts the health check of an image. It returns the zero value if h is nil.
func OfImage(h *dockerspec.HealthcheckConfig) taskspec.Health {
	if h == nil {
		return taskspec.Health{}
	}
	return taskspec.Health{Test: h.Test, Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, StartInterval: h.StartInterval, Retries: uint32(h.Retries)}
}
