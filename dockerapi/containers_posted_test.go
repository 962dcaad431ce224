package dockerapi

import (
	"net/http"
	"strings"
	"testing"
)

// These fields are not misspellings: an engine takes them in some of the served versions.
func TestDroppedFieldsOfContainersAreRefusedWithAReason(t *testing.T) {
	w := newWorld(t)
	for members, want := range map[string]string{
		`"MacAddress":"02:42:ac:11:00:02"`:         "--mac-address (MacAddress): the cluster chooses the addresses",
		`"HostConfig":{"KernelMemory":8388608}`:    "--kernel-memory (HostConfig.KernelMemory): a task has one limit",
		`"HostConfig":{"KernelMemoryTCP":8388608}`: "HostConfig.KernelMemoryTCP: a task has one limit",
		`"HostConfig":{"DiskQuota":1}`:             "HostConfig.DiskQuota: tasks have no limits",
		`"HostConfig":{"Capabilities":["CHOWN"]}`:  "use --cap-add and --cap-drop",
		`"MacAdress":"02:42:ac:11:00:02"`:          "MacAdress: API 1.51 has no such field",
	} {
		w.fails("POST /containers/create", `{"Image":"`+testImage+`",`+members+`}`, http.StatusBadRequest, want)
	}
}

func TestInspectionHasEmptyListsWhereAnEngineHasThem(t *testing.T) {
	w := newWorld(t)
	ask[any](w.client, "POST /containers/create?name=box",
		`{"Image":"`+testImage+`","MacAddress":"","HostConfig":{"KernelMemory":0,"Isolation":"default","LogConfig":{"Type":"json-file"}}}`)
	_, shown := w.call("GET /containers/box/json", nil)
	for _, want := range []string{`"LogConfig":{"Type":"json-file","Config":{}}`, `"Dns":[]`, `"Devices":[]`, `"Ulimits":[]`,
		`"OomKillDisable":false`, `"CgroupnsMode":"private"`, `"Isolation":"default"`} {
		if !strings.Contains(string(shown), want) {
			t.Errorf("the inspection lacks %s: %s", want, shown)
		}
	}
}
