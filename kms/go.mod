module warden/kms

go 1.27.0

require (
	github.com/eclipse-keypont/crypto11/v2 v2.0.3
	github.com/eclipse-keypont/pkcs11-go v1.6.3
	golang.org/x/sys v0.51.0
	golang.org/x/term v0.49.0
	warden v0.0.0
)

require go.uber.org/goleak v1.3.0 // indirect

replace warden => ../
