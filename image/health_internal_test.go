package image

import (
	"testing"
	"time"
)

func TestHealthCheckOfAnImage(t *testing.T) {
	h := healthOf([]byte(`{"config":{"Healthcheck":{"Test":["CMD","up"],"Interval":3000000000,"StartInterval":2000000000,"Retries":4}}}`))
	if h == nil || len(h.Test) != 2 || h.Interval != 3*time.Second || h.StartInterval != 2*time.Second || h.Retries != 4 {
		t.Errorf("healthOf() = %v", h)
	}
	if h := healthOf([]byte(`{"config":{"Cmd":["sh"]}}`)); h != nil {
		t.Errorf("healthOf() of an image without one = %v", h)
	}
}
