package finding

// These kinds are about the company CA.
var (
	seeCompany     = named("see the company CA", see("See the company CA", "wardenctl identity company"))
	replaceCompany = []Remedy{
		seeCompany,
		asAdmin("If the CA still signs, request a new one", "wardenctl identity company csr"),
		asAdmin("Confirm that the company has revoked the replaced CA", "wardenctl identity company revoked $Serial")}

	CompanyExposed = declare(Problem, "company-ca-exposed", Kind{AllZones: true, Hidden: true,
		Text:   "a thief can still use $What",
		Detail: "$How",
		Means: "A compromised manager had the key of a company CA, or the cluster was restored from a backup. " +
			"The finding ends when you confirm that the company has revoked the CA, or when the CA expires.",
		Remedies: replaceCompany,
		Manual:   "secure/company-ca.md#after-a-theft"})
	CompanyKnown = declare(Warning, "company-ca-known", Kind{AllZones: true, Hidden: true,
		Text:   "a removed manager knows the key of $What",
		Detail: "$How",
		Means: "A removed manager had the key of a company CA. " +
			"The finding ends when you confirm that the company has revoked the CA, or when the CA expires.",
		Remedies: replaceCompany,
		Manual:   "secure/company-ca.md#after-a-theft"})
	CompanyExpires = declare(Problem, "company-ca-expires", Kind{Expiry: true,
		Text:   "the company CA with the serial $Serial $Expires",
		Advice: "$How",
		Means: "The company CA or a CA above it has expired, or is in the last 30 days or the last quarter of its life, " +
			"whichever is shorter. The finding also appears if the CA that signs expires before an overlap ends.",
		Remedies: []Remedy{
			seeCompany,
			asAdmin("Unless a new CA is installed, request one", "wardenctl identity company csr"),
			asAdmin("Install the new CA without an overlap", "wardenctl identity company install $File")},
		Manual: "secure/company-ca.md#renew-the-ca"})
)
