// A dump is written by the database's own program, in its container.
import { get, path, socket, url } from '../../api/client';
import { fromBase64 } from '../../lib/base64';
import { toasts } from '../../lib/toasts.svelte';
import type { Output } from '../instances/exec';

export const endings: Record<string, string> = { postgres: 'dump', mariadb: 'sql', valkey: 'rdb' };

/** dump returns the file only if it is complete. */
export async function dump(namespace: string, name: string): Promise<Blob[]> {
  const { AllocID, Task, Command } = await get<{ AllocID: string; Task: string; Command: string[] }>(
    url(path`/v1/database/${name}/dump-command`, { namespace }),
  );
  const connection = socket(path`/v1/client/allocation/${AllocID}/exec`, {
    namespace,
    task: Task,
    command: JSON.stringify(Command),
  });
  const heartbeat = setInterval(() => connection.readyState === WebSocket.OPEN && connection.send('{}'), 10_000);
  const parts: Blob[] = [];
  let said = '';
  try {
    const code = await new Promise<number>((resolve, reject) => {
      connection.onclose = ({ reason }) => reject(new Error(reason || 'The connection to the agent was lost.'));
      connection.onmessage = ({ data }: MessageEvent<string>) => {
        const { stdout, stderr, result } = JSON.parse(data) as Output;
        parts.push(new Blob([fromBase64(stdout?.data ?? '')])); // a browser may keep a blob on its disk
        said += new TextDecoder().decode(fromBase64(stderr?.data ?? ''));
        if (result) {
          resolve(result.exit_code ?? 0);
        }
      };
    });
    if (code !== 0) {
      throw new Error(said || `Its program has ended with code ${code}.`);
    }
  } finally {
    clearInterval(heartbeat);
    connection.close();
  }
  if (said) {
    toasts.warn(said);
  }
  return parts;
}
