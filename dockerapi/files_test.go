package dockerapi

import (
	"bytes"
	"fmt"
	"net/url"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden/store/storetest"
)

// Secrets and configs can be created, filtered, given a new value and removed; name and zones
// cannot change. Lists show no values, and inspecting shows only a config's.
func TestSecretsAndConfigs(t *testing.T) {
	for path, noun := range map[string]string{"/secrets": "secret", "/configs": "config"} {
		w := newWorld(t)
		spec := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "db", Labels: map[string]string{"a": "b"}}, Data: []byte("one")}
		id := ask[swarm.ConfigCreateResponse](w.client, "POST "+path+"/create", spec).ID
		ask[any](w.with(zoneHeader, "pci"), "POST "+path+"/create", `{"name":"db2","data":"eA==","Labels":null}`)
		w.fails("POST "+path+"/create", spec, 409, noun+" db already exists")
		w.fails("POST "+path+"/create", `{"Name":"DB","Data":"eA=="}`, 409, "case")
		w.fails("GET "+path+"/nobody", nil, 404, noun+" nobody not found")
		for filter, want := range map[string]string{
			`{}`: "[db db2]", `{"name":["db"]}`: "[db db2]", `{"names":["db"]}`: "[db]", `{"id":["` + id[:9] + `"]}`: "[db]",
			`{"label":{"warden.zones=pci":true}}`: "[db2]", `{"label":["a=b","warden.zones=default"]}`: "[db]", `{"label":["a=c"]}`: "[]",
		} {
			var names []string
			for _, c := range ask[[]swarm.Config](w.client, "GET "+path+"?filters="+url.QueryEscape(filter), nil) {
				if names = append(names, c.Spec.Name); c.Spec.Data != nil {
					t.Errorf("the list of %s has a value", path)
				}
			}
			if fmt.Sprint(names) != want {
				t.Errorf("GET %s with %s = %v, want %s", path, filter, names, want)
			}
		}

		// Neither the spec that was read nor the spec that was created is a change.
		read := ask[swarm.Config](w.client, "GET "+path+"/db", nil)
		if bytes.Equal(read.Spec.Data, spec.Data) != (noun == "config") {
			t.Errorf("GET %s/db has the value %q", path, read.Spec.Data)
		}
		update := "POST " + path + "/" + id + "/update" + atVersion(read.Version.Index)
		ask[any](w.client, update, read.Spec)
		ask[any](w.with(zoneHeader, "pci"), update, spec)
		w.fails(update, `{"Name":"other"}`, 400, "Name", "cannot change")
		w.fails(update, `{"Labels":{"warden.zones":"pci"}}`, 400, "zones of db (default)")
		w.fails(update, `{"Templating":{"Name":"golang"}}`, 400, "Templating")
		spec.Data = []byte("two")
		ask[any](w.client, update, spec)
		if now := w.store.View().File(id); now.CurrentVersion != 2 || now.Meta.Version != 2 || fmt.Sprint(now.Zones, now.Labels) != "[default] map[a:b]" {
			t.Errorf("the %s is %v, want one change, to version 2", noun, now)
		}
		w.fails(update, spec, 500, "update out of sequence")

		if status, answer := w.call("DELETE "+path+"/db", nil); status != 204 || w.store.View().File(id) != nil {
			t.Errorf("DELETE %s/db = %d %s, want 204", path, status, answer)
		}
	}
}

func TestSecretsThatAreRefused(t *testing.T) {
	w := newWorld(t)
	for body, text := range map[string]string{
		`{"Name":"a","Driver":{"Name":"vault"}}`:                    "Driver: ",
		`{"Name":"a","Data":"eA==","Templating":{"Name":"jinja"}}`:  "Templating.Name: ",
		`{"Name":"a","Data":"eA==","Labels":{"warden.zone":"pci"}}`: "write warden.zones",
		`{"Name":"a"}`: "empty",
	} {
		w.fails("POST /secrets/create", body, 400, text)
	}
}

func TestADeployerOfSeveralZonesIsToldToChoose(t *testing.T) {
	dana := newWorld(t, storetest.Zone("test"), operatorRecord("dana", "deployer:pci,test")).operator("dana")
	dana.fails("POST /secrets/create", `{"Name":"a","Data":"eA=="}`, 403, "label warden.zones")
	dana.fails("POST /networks/create", `{"Name":"a"}`, 403, "label warden.zones")
	dana.fails("POST /networks/create", `{"Name":"a","Labels":{"warden.zones":"default"}}`, 403, "--grant-add deployer:default")
}

func TestFilesObeyRoles(t *testing.T) {
	w := newWorld(t, operatorRecord("dana", "deployer:pci"), operatorRecord("vic", "viewer:pci"))
	dana, vic := w.operator("dana"), w.operator("vic")
	ask[any](w.client, "POST /configs/create", `{"Name":"hidden","Data":"eA=="}`)
	ask[any](dana, "POST /configs/create", `{"Name":"own","Data":"eA=="}`)
	dana.fails("GET /configs/hidden", nil, 404)
	dana.fails("POST /configs/create", `{"Name":"x","Data":"eA==","Labels":{"warden.zones":"pci, default"}}`, 403)
	if c := ask[swarm.Config](vic, "GET /configs/own", nil); c.Spec.Data != nil || zonesOf(vic, "/configs/own") != `"" [pci]` {
		t.Errorf("a viewer reads %+v, want the zone pci and no value", c.Spec)
	}
	vic.fails("POST /configs/own/update?version=1", `{"Data":"eA=="}`, 403)
	vic.fails("DELETE /configs/own", nil, 403)
	for _, line := range []string{"GET /secrets", "GET /configs", "GET /configs/own"} {
		w.reader("task").fails(line, nil, 403)
	}
}

// A deployer of another zone can take a name before the stack's owner deploys.
func TestADeploySendsNothingToAnotherZone(t *testing.T) {
	w := newWorld(t, storetest.Zone("test"), operatorRecord("eve", "deployer:test"))
	eve := w.operator("eve")
	id := ask[swarm.SecretCreateResponse](eve, "POST /secrets/create", `{"Name":"shop_db","Data":"eA=="}`).ID
	const update = "POST /secrets/shop_db/update?version=1"
	ask[any](w.client, update, `{"Data":"eA=="}`)
	w.fails(update, `{"Data":"eQ=="}`, 403, "for zone default", "warden.zones=test")
	w.with(zoneHeader, "pci").fails(update, `{"Data":"eQ=="}`, 403, "for zone pci")
	if n := w.store.View().Secret(id).CurrentVersion; n != 1 {
		t.Errorf("the secret has version %d, want 1", n)
	}
	ask[any](w.with(zoneHeader, "test"), update, `{"Data":"eQ=="}`)
	ask[any](w.client, "POST /secrets/shop_db/update?version=2", `{"Data":"eg==","Labels":{"warden.zones":"test"}}`)

	const service = `{"Name":"shop_web","TaskTemplate":{"ContainerSpec":{"Image":"127.0.0.1:5999/web"}}}`
	ask[any](eve, "POST /services/create", service)
	w.with(zoneHeader, "pci").fails("POST /services/shop_web/update?version=1", service, 403, "zone pci", "warden.zone=test")
	ask[any](w.with(zoneHeader, "pci"), "POST /services/shop_web/update?version=1", ask[swarm.Service](w.client, "GET /services/shop_web", nil).Spec)
}
