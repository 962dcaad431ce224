package main

import (
	"context"
	"os"

	"warden/discovery"
)

// addressForms explains the argument ADDR.
const addressForms = `ADDR is HOST[:PORT], a list of these with commas, or a URL at which this command looks the managers up:

  file:///etc/warden/managers    one address on each line
  dns://managers.example.com     SRV records, or else A and AAAA records
  consul://HOST[:PORT]/PATH      managers that run with the same URL in "warden run --discovery"
  etcd://HOST,HOST/PATH
  zk://HOST,HOST/PATH

The variables CONSUL_HTTP_TOKEN, CONSUL_CACERT, ETCDCTL_USER, ETCDCTL_PASSWORD, ETCDCTL_CACERT and ZK_AUTH supply credentials and turn on TLS.`

// findManagers returns the addresses that the arguments stand for. If only some of the arguments
// yield no address, it prints warnings.
func (c *cli) findManagers(ctx context.Context, args []string) ([]string, error) {
	sources, err := discovery.ParseAll(args, os.Getenv)
	if err != nil {
		return nil, err
	}
	addresses, failures := discovery.FindAll(ctx, sources)
	if len(addresses) == 0 {
		err, failures = failures[0], failures[1:]
	}
	for _, failure := range failures {
		c.warn("%v", failure)
	}
	return addresses, err
}
