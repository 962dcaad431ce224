package agent_test

import (
	"testing"
	"time"

	"warden/api"
	"warden/executor"
)

// Usage returns the number of its calls in the field CPUNanos.
func (t *fakeTask) Usage() (executor.Usage, bool) {
	return executor.Usage{CPUNanos: new(t.readings.Add(1))}, true
}

// A node reads its tasks only when a manager asks, and no manager can make it read all the time.
func TestUsageIsReadOnDemand(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		id := c.container("host", false, nil)
		for readings := uint64(1); readings <= 2; readings++ {
			time.Sleep(10 * api.UsagePeriod)
			for range 20 {
				got, err := c.dispatcher.Usage(t.Context(), c.node.Id)
				if err != nil || got.Task(id).GetCpuNanos() != readings || got.ReadNs != time.Now().UnixNano() {
					t.Fatalf("Usage() = %v, %v, want reading number %d", got, err, readings)
				}
			}
		}
	})
}
