package main

import (
	"strings"

	"warden"
	"warden/daemon"
)

// parseSeal reads the value of --seal.
func parseSeal(text string) (string, error) {
	switch word := strings.ToLower(strings.TrimSpace(text)); word {
	case "", daemon.SealTPM, daemon.SealOff:
		return word, nil
	}
	return "", warden.Hint(warden.Errorf(warden.CodeUsage, "reading --seal", "%q is neither tpm nor off", warden.Clip(text)),
		"use --seal tpm. WARDEN_TPM2_DEVICE names another TPM than the first")
}
