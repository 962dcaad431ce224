package dockerapi

import (
	"net/http"
	"testing"

	"warden/dockerspec"
	"warden/store/storetest"
)

// `docker stack deploy` posts a spec from a file, which has no label for the zone.
func TestAnotherOperatorsServiceNeedsItsZone(t *testing.T) {
	w := newWorld(t, operatorRecord("dora", "deployer:lab,pci"), storetest.Zone("lab"))
	dora := w.operator("dora")
	ask[any](dora.with(zoneHeader, "lab"), "POST /services/create", webSpec("shop_web"))
	update := func() string {
		return "POST /services/shop_web/update?version=" + w.service("shop_web").Version.String()
	}
	w.fails(update(), webSpec("shop_web"), http.StatusForbidden, "another operator has created it in zone lab", zoneHeader)
	ask[any](dora, update(), webSpec("shop_web"))
	ask[any](w.with(zoneHeader, "lab"), update(), webSpec("shop_web"))
	read := w.service("shop_web").Spec // as for `docker service update`
	if ask[any](w.client, update(), read); read.Labels[dockerspec.ZoneLabel] != "lab" {
		t.Errorf("the service has the labels %v, want its zone", read.Labels)
	}
}
