// Requests to the agent that served the page. This is the only file that knows the token.

import { toasts } from '../lib/toasts.svelte';

export type Params = Record<string, string | number | boolean | null | undefined>;

/** ApiError is a refusal of the agent. Its status is 0 if there was no answer. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

// Cookies are shared by all ports of a host, and so by all users of a laptop. Local storage belongs to one origin.
export const tokenKey = 'steppe.token';

export function token(): string {
  return localStorage.getItem(tokenKey) ?? '';
}

export function saveToken(secret: string): void {
  if (secret) {
    localStorage.setItem(tokenKey, secret);
  } else {
    localStorage.removeItem(tokenKey);
  }
}

export const regionKey = 'steppe.region';

/** inRegion sends a request to the region that the viewer has chosen, unless it names one. Only the agent lists the regions. */
function inRegion(address: string): string {
  const chosen = sessionStorage.getItem(regionKey);
  if (!chosen || /[?&]region=/.test(address) || address === '/v1/regions') {
    return address;
  }
  return `${address}${address.includes('?') ? '&' : '?'}region=${encodeURIComponent(chosen)}`;
}

/** path is a template tag that escapes every value as one segment: path`/v1/job/${id}`. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

/** url adds the parameters that have a value to a path. */
export function url(base: string, params: Params = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value != null && value !== '') {
      search.set(name, String(value));
    }
  }
  const text = search.toString();
  return text ? `${base}?${text}` : base;
}

export interface Options {
  method?: string;
  body?: unknown;
  signal?: AbortSignal;
  /** changes is for a request with a signal that is no plan. */
  changes?: boolean;
  /** secret is used instead of the saved token. */
  secret?: string;
  /** noBackup has a release that the request begins run its release command without a backup. */
  noBackup?: boolean;
  /** noWatch has that release go live and stay live, whatever it answers. */
  noWatch?: boolean;
}

/** costs has the milliseconds that the agent has spent on the requests with a signal. */
export const costs = new WeakMap<AbortSignal, number>();

/** request returns a successful response with its body unread, and throws an ApiError otherwise. */
export async function request(address: string, options: Options = {}): Promise<Response> {
  const { method, body, signal, secret = token(), noBackup, noWatch } = options;
  let response: Response;
  try {
    response = await fetch(inRegion(address), {
      method,
      signal,
      cache: 'no-store',
      body: body === undefined || body instanceof Blob ? body : JSON.stringify(body),
      headers: {
        ...(secret ? { 'X-Nomad-Token': secret } : {}),
        ...(noBackup ? { 'X-Steppe-No-Backup': 'true' } : {}),
        ...(noWatch ? { 'X-Steppe-No-Watch': 'true' } : {}),
      },
    });
  } catch {
    // A plan or a simulation is a PUT that changes nothing.
    const outcome = method && (!signal || options.changes) ? ' The change may have been made or not.' : '';
    throw new ApiError(0, `The agent at ${location.host} does not answer.${outcome}`);
  }
  if (signal) {
    const cost = /dur=(\d+)/.exec(response.headers.get('Server-Timing') ?? '')?.[1];
    costs.set(signal, (costs.get(signal) ?? 0) + Number(cost ?? 0));
  }
  if (!response.ok) {
    const text = (await response.text()).trim();
    throw new ApiError(response.status, text || `The agent answered with status ${response.status}.`);
  }
  const warning = response.headers.get('X-Steppe-Warning');
  if (warning) {
    toasts.failed(warning);
  }
  return response;
}

async function json<T>(address: string, options: Options): Promise<T> {
  const response = await request(address, options);
  const text = await response.text();
  return (text ? JSON.parse(text) : null) as T;
}

export function get<T>(address: string, options: Options = {}): Promise<T> {
  return json<T>(address, options);
}

export function put<T>(address: string, body: unknown = {}, options: Options = {}): Promise<T> {
  return json<T>(address, { ...options, method: 'PUT', body });
}

export function remove<T>(address: string): Promise<T> {
  return json<T>(address, { method: 'DELETE' });
}

/** lines yields the lines of a streamed response as they arrive, a batch at a time. */
export async function* lines(response: Response): AsyncGenerator<string[]> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  while (reader) {
    const { done, value } = await reader.read();
    if (done) {
      break;
    }
    const batch = (rest + value).split('\n');
    rest = batch.pop() ?? '';
    yield batch;
  }
  if (rest) {
    yield [rest];
  }
}

/** socket opens a websocket. Browsers cannot set its headers, so the token is the first message. */
export function socket(base: string, params: Params): WebSocket {
  const scheme = location.protocol === 'https:' ? 'wss' : 'ws';
  const connection = new WebSocket(`${scheme}://${location.host}${inRegion(url(base, { ...params, ws_handshake: true }))}`);
  connection.addEventListener('open', () => connection.send(JSON.stringify({ version: 1, auth_token: token() })));
  return connection;
}

const statusOfCode: Record<string, number> = { invalid: 400, denied: 403, not_found: 404 };

/**
 * stream is like request for an answer that does not end. It goes through a websocket, because a browser has only six
 * HTTP connections to a host for all of its windows.
 */
export function stream(base: string, params: Params, signal: AbortSignal): Promise<Response> {
  const connection = socket(base, params);
  connection.binaryType = 'arraybuffer';
  return new Promise((resolve, reject) => {
    const body = new ReadableStream<Uint8Array>({
      start(controller) {
        let ended = false;
        function end(error = new ApiError(0, `The agent at ${location.host} does not answer.`)): void {
          if (!ended) {
            ended = true;
            reject(error); // this has no effect once the answer has begun
            controller.close();
            connection.close();
          }
        }
        signal.addEventListener('abort', () => end());
        connection.onclose = () => end();
        connection.onmessage = ({ data }: MessageEvent<ArrayBuffer | string>) => {
          if (typeof data === 'string') {
            const { code, message } = (JSON.parse(data) as { error: { code: string; message: string } }).error;
            end(new ApiError(statusOfCode[code] ?? 500, message));
          } else if (!ended) {
            controller.enqueue(new Uint8Array(data));
            resolve(response);
          }
        };
      },
    });
    const response = new Response(body);
  });
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
