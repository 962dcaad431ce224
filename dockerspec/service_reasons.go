package dockerspec

// Reasons why Warden refuses a setting of Docker. wardenctl gives the same reasons for its flags.
const (
	WhyNoCredentialSpec = "credential specs are for Windows containers, and tasks run only on Linux"
	WhyNoIsolation      = "process and hyperv are for Windows containers, and tasks run only on Linux"
	WhyNoSwap           = "a task with a memory limit gets no swap beyond that limit"
	WhyNoSwappiness     = "the node's own swappiness applies to all tasks"
	WhyNoOOMScore       = "a service cannot choose which processes of a node the kernel kills first"
	WhyNoLogDriver      = "nodes keep the output of tasks in files, like the drivers local and json-file, and can forward it only to journald and syslog"
	WhyNoLogOption      = "the only options for files are max-size and max-file, because nodes keep the output of tasks uncompressed and unchanged"
)
