package status

import (
	"strings"
	"testing"

	"warden/api"
)

func TestStatusNamesADeployersWaysToAManagersHost(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api.Zone)
		want   string
	}{
		"a standard capability": {func(z *api.Zone) { z.TaskPolicy.CapabilityAdd = []string{"CHOWN"} }, ""},
		"no setting":            {func(z *api.Zone) { z.DeployOnManagers, z.HostNetworkForbidden = false, false }, ""},
		"no manager":            {func(z *api.Zone) { z.Name, z.HostNetworkForbidden = "lab", false }, ""},
		"the network":           {func(z *api.Zone) { z.HostNetworkForbidden = false }, "the host's network"},
		"a mount":               {func(z *api.Zone) { z.TaskPolicy.BindMounts = []string{"/root"} }, "a mount of /root"},
		"a capability":          {func(z *api.Zone) { z.TaskPolicy.CapabilityAdd = []string{"SYS_ADMIN"} }, "SYS_ADMIN"},
		"a port":                {func(z *api.Zone) { z.HostPorts = []*api.HostPort{{Port: 2375}} }, "port 2375"},
		"set-uid programs":      {func(z *api.Zone) { z.TaskPolicy.SetuidAllowed = true }, "set-uid"},
	} {
		z := &api.Zone{Name: "prod", DeployOnManagers: true, HostNetworkForbidden: true, TaskPolicy: &api.TaskPolicy{}}
		c.change(z)
		got := ""
		for _, f := range managerAccess([]*api.Zone{z}, []*api.Node{{Zone: "prod"}}) {
			got += f.Text
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("managerAccess(%s) = %q, want %q", name, got, c.want)
		}
	}
}
