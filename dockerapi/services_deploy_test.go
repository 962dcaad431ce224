package dockerapi

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/stack"
)

// The requests are those of `docker stack deploy`. Each run of the docker command has a connection
// of its own.
func TestTheLastDeployOfDockerIsKnown(t *testing.T) {
	w := newWorld(t)
	const label = `"Labels":{"com.docker.stack.namespace":"shop"}`
	config := func(data string) string { return `{"Name":"site",` + label + `,"Data":"` + data + `"}` }
	configID := ask[swarm.ConfigCreateResponse](w.client, "POST /configs/create", config("b25l")).ID
	post := func(name, tag string) {
		files := ""
		if name == "proxy" {
			files = `,"Configs":[{"ConfigID":"` + configID + `","ConfigName":"site","File":{"Name":"site"}}]`
		}
		spec := fmt.Sprintf(`{"Name":%q,%s,"TaskTemplate":{"ContainerSpec":{"Image":"app:%s"%s}}}`, name, label, tag, files)
		if s := w.store.View().ServiceByName(name); s != nil {
			ask[any](w.client, "POST /services/"+name+"/update"+atVersion(s.Meta.Version), spec)
		} else {
			ask[any](w.client, "POST /services/create", spec)
		}
	}
	deploy := func(data, db, web string) {
		defer w.client.http.CloseIdleConnections()
		ask[any](w.client, "POST /configs/site/update"+atVersion(w.store.View().File(configID).Meta.Version), config(data))
		ask[any](w.client, "GET /services"+withFilters(`{"label":{"com.docker.stack.namespace=shop":true}}`), nil)
		post("db", db)
		post("proxy", "1")
		post("web", web)
	}
	// No task has run, so a service that the deploy has updated has no version that worked.
	want := func(after string, fate stack.Fate, names ...string) {
		t.Helper()
		plan, err := stack.NewRollback(t.Context(), api.NewControlClient(w.conn), w.store.View().Services())
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, s := range plan.Fates[fate] {
			got = append(got, s.Spec.Name)
		}
		if fmt.Sprint(got) != fmt.Sprint(names) {
			t.Errorf("after %s, the services with fate %d are %v, want %v", after, fate, got, names)
		}
	}
	deploy("b25l", "1", "1")
	want("the first deploy", stack.IsNew, "db", "proxy", "web")
	deploy("b25l", "2", "1")
	deploy("dHdv", "2", "2")
	want("a new config and image", stack.NeverWorked, "proxy", "web")
	deploy("dHdv", "2", "2")
	want("a deploy without a change", stack.NeverWorked, "proxy", "web")
	post("db", "3")
	want("an update by hand", stack.ChangedLater, "db")
}
