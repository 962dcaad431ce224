package dockerapi

import (
	"net/http"
	"testing"
)

func TestFindHasDockersWords(t *testing.T) {
	w := newWorld(t, operatorRecord("dana", "deployer:pci"))
	for _, c := range []*client{w.client, w.operator("dana")} {
		c.fails("GET /nothing", nil, http.StatusNotFound, "page not found")
	}
	w.reader("task").fails("GET /nothing", nil, http.StatusForbidden, "read-only")
}
