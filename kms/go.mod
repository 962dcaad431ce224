module warden/kms

go 1.26.0

require (
	github.com/miekg/pkcs11 v1.1.2
	go.step.sm/crypto v0.91.1
	golang.org/x/sys v0.49.0
	golang.org/x/term v0.47.0
	warden v0.0.0
)

require (
	github.com/ThalesGroup/crypto11 v1.6.2 // indirect
	github.com/pkg/errors v0.9.1 // indirect
	github.com/thales-e-security/pool v0.0.2 // indirect
	go.uber.org/goleak v1.3.0 // indirect
)

replace warden => ../
