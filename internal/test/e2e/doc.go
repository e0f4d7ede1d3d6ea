// Package e2e tests the built binary end to end: command lines as people type
// them against real agents. The scripts are command/testdata/script (each gets a new
// dev agent) and command/testdata/script-own (each starts its own agents); tiers_test.go
// names the others. No two scripts share an agent.
//
// Besides the commands of testscript, scripts have:
//
//	code N PROGRAM ARGS...            run it; it must exit with N
//	until PATTERN PROGRAM ARGS...     run it again and again until its output matches
//	set NAME PROGRAM ARGS...          run it; its output becomes a variable
//	archive FILE NAME                 write an image with the program guest (testdata/guest)
//	registry FILE USER PASSWORD       serve that image to one user, at $REGISTRY on loopback
//	writable ADDRESS USER PASSWORD    serve an empty registry that one user may push to
//	smalldisk DIR SIZE                mount a tmpfs
//	receiver FILE PASSWORD_FILE       append to FILE what is posted to $RECEIVER on loopback with that password
//	nowhere NAME TEXT                 no file of an agent has the text
//	agent NAME [-dev] [-unit] [FILE]  start an agent (again) with a configuration, in a control group as a service manager would; it answers at $STEPPE_ADDR
//	agent NAME -no-node FILE          start a server without waiting for a node
//	end NAME | crash NAME              end an agent by SIGINT | by SIGKILL
//	terminate NAME                    end it, and all that is left in its unit, by SIGTERM
//	killplugins NAME                  kill the processes of its plugins
//
// and the conditions [container] (the exec driver works here), [cgroup1], [exists:PATH], and
// [keepsmemory] (the kernel keeps memory for tasks that have memory_max).
//
// As root, each script runs in its own network namespace. An agent's ports are chosen when it first starts. $PORT_HTTP,
// $PORT_RPC and $PORT_SERF are those of the latest agent, and $PORT_FREE is an unused port. Scripts do not sleep: they wait for
// conditions, with generous timeouts.
package e2e
