// Connects a terminal to a command in a task.
import type { Terminal } from '@xterm/xterm';
import { path, socket } from '../../api/client';
import { base64, fromBase64 } from '../../lib/base64';
import type { Tone } from '../../lib/tone';

export interface Output {
  stdout?: { data?: string };
  stderr?: { data?: string };
  result?: { exit_code?: number };
}

export interface ExecState {
  word: string;
  tone: Tone;
  problem?: string;
}

const defaultShell = ['/bin/sh', '-c', 'export TERM=xterm-256color; command -v bash >/dev/null && exec bash; exec /bin/sh'];
const heartbeatInterval = 10_000;
const largestInput = 16 << 10;
// A websocket cannot be slowed down, so output is dropped while this many bytes wait to be drawn.
const largestBacklog = 4 << 20;

function writer(terminal: Terminal): (bytes: Uint8Array) => void {
  let backlog = 0;
  let dropping = false;
  return (bytes) => {
    if (backlog > largestBacklog) {
      terminal.write(dropping ? '' : '\r\n[Output was left out here: it came faster than it could be drawn.]\r\n');
      dropping = true;
      return;
    }
    dropping = false;
    backlog += bytes.length;
    terminal.write(bytes, () => (backlog -= bytes.length));
  };
}

/** exec runs a command until it exits, or until the function that it returns is called. */
export function exec(
  terminal: Terminal,
  { id, namespace, task, command }: { id: string; namespace: string; task: string; command: string[] },
  report: (state: ExecState) => void,
): () => void {
  const connection = socket(path`/v1/client/allocation/${id}/exec`, {
    namespace,
    task,
    tty: true,
    command: JSON.stringify(command.length > 0 ? command : defaultShell),
  });
  const send = (message: object) => connection.readyState === WebSocket.OPEN && connection.send(JSON.stringify(message));
  const resize = () => send({ tty_size: { width: terminal.cols, height: terminal.rows } });
  const write = writer(terminal);
  const heartbeat = setInterval(() => send({}), heartbeatInterval);
  const listeners = [
    terminal.onResize(resize),
    terminal.onData((text) => {
      const bytes = new TextEncoder().encode(text);
      for (let at = 0; at < bytes.length; at += largestInput) {
        send({ stdin: { data: base64(bytes.subarray(at, at + largestInput)) } });
      }
    }),
  ];

  function close(): void {
    clearInterval(heartbeat);
    listeners.forEach((listener) => listener.dispose());
    connection.onopen = connection.onmessage = connection.onclose = null;
    connection.close();
  }

  report({ word: 'connecting', tone: 'busy' });
  connection.onopen = () => {
    resize();
    report({ word: 'connected', tone: 'good' });
  };
  connection.onmessage = (event: MessageEvent<string>) => {
    const { stdout, stderr, result } = JSON.parse(event.data) as Output;
    write(fromBase64(stdout?.data ?? stderr?.data ?? ''));
    if (result) {
      close();
      report({ word: `exited with code ${result.exit_code ?? 0}`, tone: result.exit_code ? 'bad' : 'neutral' });
    }
  };
  connection.onclose = (event) => {
    close();
    report({ word: 'disconnected', tone: 'warn', problem: event.reason || 'The connection to the agent was lost.' });
  };
  return close;
}
