// Oidcprovider runs ZITADEL's example of an OpenID provider on a free loopback port, and prints its
// URL. Tests log in at this provider because it shares no code with Warden. It is a module of its
// own, so that Warden does not depend on it. It has the public client "warden", and the example's
// users.
package main

import (
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
)

func main() {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	issuer := "http://" + l.Addr().String() + "/"
	storage.RegisterClients(storage.NativeClient("warden", "http://127.0.0.1/callback"))
	router := exampleop.SetupServer(issuer, storage.NewStorage(storage.NewUserStore(issuer)), slog.Default(), false)
	fmt.Println(issuer)
	log.Fatal(http.Serve(l, router))
}
