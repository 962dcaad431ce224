package discovery

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"

	"warden"
	"warden/internal/textfile"
)

// access holds the variables that say how to reach a back end. The files that they name are read
// at each use, so a renewed certificate or password needs no restart.
type access struct {
	getenv func(string) string
	secure bool // the URL asks for TLS
	// the names of the variables for TLS
	caFile, certFile, keyFile, serverName string
}

// usesTLS reports whether the URL or a variable asks for TLS.
func (a access) usesTLS() bool {
	return a.secure || a.getenv(a.caFile) != "" || a.getenv(a.certFile) != "" || a.getenv(a.keyFile) != ""
}

// file returns the content of the file that a variable names. The error does not have the
// variable's value, because a user may have put the secret there instead of a path.
func (a access) file(ctx context.Context, variable string) ([]byte, error) {
	path := a.getenv(variable)
	if path == "" {
		return nil, invalid("%s is not set", variable)
	}
	data, err := textfile.Read(ctx, path, answerMax)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "", "%s", strings.Replace(err.Error(), "reading "+path, "reading the file in "+variable, 1))
	}
	return data, nil
}

// secret returns the content of the file in VARIABLE_FILE if that is set, and otherwise the value
// of the variable.
func (a access) secret(ctx context.Context, variable string) (string, error) {
	if a.getenv(variable+"_FILE") == "" {
		return a.getenv(variable), nil
	}
	data, err := a.file(ctx, variable+"_FILE")
	return strings.TrimSpace(string(data)), err
}

// dial connects to a server, over TLS if usesTLS says so.
func (a access) dial(ctx context.Context, server string) (net.Conn, error) {
	if !a.usesTLS() {
		return new(net.Dialer).DialContext(ctx, "tcp", server)
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if a.serverName != "" {
		cfg.ServerName = a.getenv(a.serverName)
	}
	if a.getenv(a.caFile) != "" {
		roots, err := a.file(ctx, a.caFile)
		if err != nil {
			return nil, err
		}
		if cfg.RootCAs = x509.NewCertPool(); !cfg.RootCAs.AppendCertsFromPEM(roots) {
			return nil, invalid("the file in %s has no certificate in PEM", a.caFile)
		}
	}
	if a.getenv(a.certFile) != "" || a.getenv(a.keyFile) != "" {
		cert, err := a.file(ctx, a.certFile)
		if err != nil {
			return nil, err
		}
		key, err := a.file(ctx, a.keyFile)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, invalid("the files in %s and %s: %v", a.certFile, a.keyFile, err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	conn, err := (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", server)
	return conn, warden.Hint(err, "check that the server runs and speaks TLS, and that "+a.caFile+" names the CA of its certificate")
}
