import { spawn } from "node:child_process";

const WAKE_EXIT_CODE = 2;

// Starts HiveMesh's hook for an event, and resolves to its reply {act, text, context}; it never rejects.
// A hook that fails denies a tool call. Aborting the signal ends a hook that waits.
// oxlint-disable-next-line no-unused-vars
function hook(event, fields, signal) {
  const nothing = { act: "none", text: "", context: "" };
  const denial = { ...nothing, act: "deny", text: "HiveMesh could not check this call: its hook failed." };
  const failed = event === "PreToolUse" ? denial : nothing;
  if (!COMMANDS[event] || signal?.aborted) return Promise.resolve(nothing);
  return new Promise((resolve, reject) => {
    const input = JSON.stringify(fields);
    const child = spawn("/bin/sh", ["-c", COMMANDS[event]], { cwd: "/" });
    const printed = { stdout: "", stderr: "" };
    child.on("error", reject);
    for (const name of ["stdout", "stderr"]) {
      child[name].setEncoding("utf8").on("data", (piece) => (printed[name] += piece));
    }
    signal?.addEventListener("abort", () => {
      child.stdout.destroy(); // The hook watches this pipe and its shell.
      child.kill();
      reject(signal.reason);
    });
    child.on("close", (code) => resolve({ code, ...printed }));
    child.stdin.on("error", () => {}); // The exit code tells.
    child.stdin.end(input);
  })
    .then(({ code, stdout, stderr }) => {
      if (event === "Idle" && code === WAKE_EXIT_CODE) return { ...nothing, act: "wake", text: stderr };
      if (code !== 0) return failed;
      return stdout.trim() ? JSON.parse(stdout) : nothing;
    })
    .catch(() => failed);
}
