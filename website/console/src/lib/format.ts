// Numbers, sizes and times as people read them. A value that was not measured is a dash.

export const none = '–';
export const megabyte = 1 << 20;

// The first use of Intl or toLocaleString takes a tenth of the time that the overview has, so it does without them.
let collator: Intl.Collator | undefined;

/** compareNames puts node-2 before node-10. localeCompare with options would make a collator for every pair. */
export function compareNames(a: string, b: string): number {
  collator ??= new Intl.Collator(undefined, { numeric: true });
  return collator.compare(a, b);
}

/** whole is "10,000". */
export function whole(value: number): string {
  return String(Math.round(value)).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** number keeps about three digits. */
export function number(value: number | undefined): string {
  if (value === undefined) {
    return none;
  }
  const size = Math.abs(value);
  return size >= 100 ? whole(value) : String(Number(value.toFixed(size >= 1 ? 1 : 2)));
}

function scaled(value: number | undefined, step: number, units: string[]): string {
  if (value === undefined) {
    return none;
  }
  let unit = 0;
  while (Math.abs(value) >= step && unit < units.length - 1) {
    value /= step;
    unit++;
  }
  return `${number(value)} ${units[unit]}`;
}

export const bytes = (value: number | undefined) => scaled(value, 1024, ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']);
export const megabytes = (value: number) => bytes(value * megabyte);
export const megahertz = (value: number | undefined) =>
  value && value < 1 ? '< 1 MHz' : scaled(value, 1000, ['MHz', 'GHz', 'THz']);
export const milliseconds = (value: number | undefined) => scaled(value, 1000, ['ms', 's']);
export const perSecond = (value: number | undefined) => (value === undefined ? none : `${number(value)}/s`);
export const bytesPerSecond = (value: number | undefined) => (value === undefined ? none : `${bytes(value)}/s`);

export function percent(part: number, all: number): string {
  return all > 0 ? `${Math.round((100 * part) / all)}%` : none;
}

/** count is "1 node" or "2 nodes". */
export function count(n: number, noun: string, plural = `${noun}s`): string {
  return `${whole(n)} ${n === 1 ? noun : plural}`;
}

export function shortID(id: string): string {
  return id.slice(0, 8);
}

/** instanceName turns "web.web[0]" into "web #1", and "shop.api[0]" into "shop api #1". */
export function instanceName(name: string): string {
  const [, job, group, index] = /^(.+)\.(\1)\[(\d+)\]$/.exec(name) ?? /^(.+)\.(.+)\[(\d+)\]$/.exec(name) ?? [];
  return job ? `${job === group ? job : `${job} ${group}`} #${Number(index) + 1}` : name;
}

/** shortImage leaves out a digest of 64 digits, as the servers do in the list of apps. */
export function shortImage(image: string): string {
  const [name = '', digest] = image.split('@sha256:');
  if (!digest || /:[^/]*$/.test(name)) {
    return name;
  }
  return name.startsWith('localhost/') ? name.replace('localhost/', 'code of ') : `${name}@${digest.slice(0, 12)}`;
}

/** volumeName turns "shop_shop.anonymous_app_media[0]", which was made for an image's VOLUME, into "/app/media of shop #1". */
export function volumeName(name: string): string {
  const [, owner = '', path, index] = /^(.+)\.anonymous(_.*?)(?:\[(\d+)\])?$/.exec(name) ?? [];
  const instance = index ? ` #${Number(index) + 1}` : '';
  return path ? `${path.replaceAll('_', '/')} of ${owner.replace(/^(.+)_(?=\1)/, '')}${instance}` : name;
}

/** readable gives the instances, images and volumes in a message of the servers the names that they have here. */
export function readable(text: string): string {
  // A command that the message suggests, and the output of a task, stay as they are.
  const end = text.search(/\bsteppe |, stderr: |$/);
  const words = text
    .slice(0, end)
    .replace(/[\w./:-]+@sha256:[0-9a-f]{64}/g, shortImage)
    .replace(/[\w.-]+\.anonymous_[\w.-]*\w(\[\d+\])?/g, volumeName)
    .replace(/\S+\.\S+\[\d+\](?= on )/g, instanceName)
    .replace(
      /(?<=^|(?:" of|instance|stopped at|:) )\S+\.\S+\[\d+\](?=: | keeps failing| ran out| is down| needs volume)/,
      instanceName,
    );
  return words + text.slice(end);
}

/** duration takes nanoseconds. */
export function duration(nanoseconds: number): string {
  const seconds = Math.round(Math.abs(nanoseconds) / 1e9);
  if (seconds < 60) {
    return `${seconds} s`;
  }
  if (seconds < 3600) {
    return `${Math.floor(seconds / 60)} min`;
  }
  if (seconds < 2 * 86400) {
    return `${Math.floor(seconds / 3600)} h`;
  }
  return `${Math.floor(seconds / 86400)} days`;
}

/** dateOf takes nanoseconds since 1970 or RFC 3339. It is undefined for the zero time of either. */
export function dateOf(time: number | string | null | undefined): Date | undefined {
  const date = new Date(typeof time === 'number' ? time / 1e6 : (time ?? 0));
  return date.getTime() > 0 ? date : undefined;
}

/** sentence capitalizes a message, unless it begins with an identifier such as env_file. */
export function sentence(text: string): string {
  return text.replace(/^[a-z](?=[a-z]*([ ,]|$))/, (letter) => letter.toUpperCase());
}

type Texts = (string | undefined)[];

/** matcher returns a test of whether every word of a search is in one of the texts. It copies no text, as it sees 10,000 rows. */
export function matcher(search: string): (texts: Texts) => boolean {
  const words = search.match(/\S+/g) ?? [];
  const patterns = words.map((word) => new RegExp(word.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), 'i'));
  return (texts) => patterns.every((pattern) => texts.some((text) => pattern.test(text ?? '')));
}

/** matches is matcher for one row. */
export function matches(search: string, ...texts: Texts): boolean {
  return matcher(search)(texts);
}
