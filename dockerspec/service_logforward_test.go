package dockerspec_test

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/dockerspec"
)

// The drivers journald and syslog become log forwarding, and are shown as they were sent. An
// unsupported option gives one refusal, with a hint and without the value.
func TestForwardingDrivers(t *testing.T) {
	options := dockerspec.Options{}
	for driver, want := range map[string]*api.LogForward{
		`{"Name":"journald"}`: {Destination: "journald"},
		`{"Name":"journald","Options":{"tag":"{{.Name}}","mode":"non-blocking","max-size":"1m"}}`: {
			Destination: "journald", Tag: "{{.Name}}"},
		`{"Name":"syslog","Options":{"syslog-address":"tcp://Logs","syslog-facility":"local0","syslog-format":"rfc5424"}}`: {
			Destination: "tcp://logs:514", Facility: "local0"},
		`{"Name":"json-file","Options":{"tag":"a b {{.Other}}","labels":"a"}}`: nil,
	} {
		sent := fromJSON(t, webJSON("", `"LogDriver":`+driver, ""))
		spec, findings := dockerspec.ParseService(sent, nil, options)
		if err := findings.Err(""); err != nil || !proto.Equal(spec.Task.LogForward, want) {
			t.Errorf("ParseService(%s) = %v, %v, want %v", driver, spec.Task.LogForward, err, want)
		}
		shown := dockerspec.FormatServiceSpec(spec, false).TaskTemplate.LogDriver
		if !reflect.DeepEqual(shown, sent.TaskTemplate.LogDriver) {
			t.Errorf("the driver %s is shown as %v", driver, shown)
		}
	}
	for _, option := range []string{``, `"syslog-address":"udp://hunter2:514"`, `"syslog-address":"unix:///hunter2"`,
		`"syslog-address":"journald"`,
		`"syslog-tls-key":"/hunter2"`, `"syslog-tls-skip-verify":"true"`, `"syslog-format":"rfc3164"`, `"syslog-facility":"hunter2"`,
		`"mode":"blocking"`, `"env":"hunter2"`, `"tag":"hunter2\n"`, `"splunk-token":"hunter2"`} {
		if option != "" && !strings.Contains(option, "syslog-address") {
			option += `,"syslog-address":"tcp://logs:514"`
		}
		sent := fromJSON(t, webJSON("", `"LogDriver":{"Name":"syslog","Options":{`+option+`}}`, ""))
		_, findings := dockerspec.ParseService(sent, nil, options)
		if len(findings) != 1 || findings.Err("") == nil || findings[0].Hint == "" || strings.Contains(findings[0].Text, "hunter2") {
			t.Errorf("the options %s give %+v, want one refusal with a hint and without the value", option, findings)
		}
	}
}

// An address gets a warning where Docker would frame records differently, unless it names a
// framing. The choice survives an inspect, so a later update gets no warning either.
func TestSyslogAddressWithoutAFraming(t *testing.T) {
	for options, want := range map[string]string{
		`"TCP://logs"`: "tcp+lf://logs:514", `"tcp://logs","syslog-format":"rfc5424"`: "tcp+lf://logs:514",
		`"tcp+tls://logs:1"`: "tcp+tls+lf://logs:1", `"tcp+tls://logs","syslog-format":"rfc5424micro"`: "",
		`"tcp+lf://logs"`: "", `"tcp+octets://logs"`: "", `"tcp+tls+octets://logs"`: "",
	} {
		sent := fromJSON(t, webJSON("", `"LogDriver":{"Name":"syslog","Options":{"syslog-address":`+options+`}}`, ""))
		spec, findings := dockerspec.ParseService(sent, nil, dockerspec.Options{})
		got := strings.Join(findings.Warnings(), "\n")
		if findings.Err("") != nil || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("the address %s gives %+v, want a warning only with %q", options, findings, want)
		}
		shown := dockerspec.FormatServiceSpec(spec, false).TaskTemplate.LogDriver
		if !reflect.DeepEqual(shown, sent.TaskTemplate.LogDriver) {
			t.Errorf("the address %s is shown as %v", options, shown)
		}
	}
}
