// What the viewer has typed on the page "Run something". It outlives the page, so that neither a look at another view
// nor a new login loses it. It is never stored, because it may hold secrets.
import type { ApplyRequest, UploadedFile } from '../../api/apply';
import { base64 } from '../../lib/base64';
import { wordsOf } from '../../lib/words';

export const maxUploadBytes = 6 << 20; // as Base64 it still fits in a request

function linesOf(text: string): string[] {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line && !line.startsWith('#'));
}

export function listOf(text: string): string[] {
  return text.split(/[\s,]+/).filter(Boolean);
}

/** hostsOf takes host names also as people paste them from the address bar. */
export function hostsOf(text: string): string[] {
  return listOf(text).map((host) => host.replace(/^https?:\/\/|\/$/gi, ''));
}

export function varsOf(text: string): Record<string, string> {
  const pairs = linesOf(text).map((line) => {
    const [, name, value] = /^([^=\s]+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (!name) {
      throw new Error(`Write each variable as name=value, not as "${line}".`);
    }
    return [name, value];
  });
  return Object.fromEntries(pairs);
}

export class CodeDraft {
  from = $state('folder');
  name = $state('');
  domains = $state('');
  database = $state('');
  vars = $state('');
  previews = $state(false);
  git = $state({ Repository: '', Branch: '', Dir: '', Token: '', Watch: true });
}

export class ImageDraft {
  image = $state('');
  name = $state('');
  ports = $state('');
  domains = $state('');
  domainPort = $state<number | null>(null);
  count = $state<number | null>(1);
  memory = $state('');
  env = $state('');
  secrets = $state('');
  release = $state('');
  volumes = $state('');
  command = $state('');
  once = $state(false);

  /** request is undefined while there is nothing to run. */
  request(): ApplyRequest | undefined {
    if (!this.image.trim()) {
      return undefined;
    }
    return {
      Image: {
        Image: this.image.trim(),
        Name: this.name.trim(),
        Command: wordsOf(this.command),
        Ports: listOf(this.ports),
        Domains: hostsOf(this.domains),
        DomainPort: this.domainPort ?? 0,
        Env: linesOf(this.env),
        Secrets: linesOf(this.secrets),
        Release: this.release.trim(),
        Volumes: linesOf(this.volumes),
        Count: this.count ?? 1,
        Memory: this.memory.trim(),
        Once: this.once,
      },
    };
  }
}

/** decode returns undefined for a file that is not text. */
function decode(bytes: Uint8Array): string | undefined {
  const encodings: Record<string, string> = { '255,254': 'utf-16le', '254,255': 'utf-16be' };
  try {
    const text = new TextDecoder(encodings[bytes.slice(0, 2).join()] ?? 'utf-8', { fatal: true }).decode(bytes);
    return text.includes('\0') ? undefined : text;
  } catch {
    return undefined;
  }
}

export class FilesDraft {
  files = $state<UploadedFile[]>([{ Name: 'app', Content: '' }]);
  current = $state(0);
  set = $state('');
  vars = $state('');
  prune = $state(false);
  force = $state(false);
  /** generation changes when a text is replaced from outside the editor. */
  generation = $state(0);

  replace(files: UploadedFile[]): void {
    this.files = files.length > 0 ? files : [{ Name: 'app', Content: '' }];
    this.current = Math.max(
      0,
      this.files.findIndex((file) => /\.(hcl|nomad|ya?ml)$/.test(file.Name)),
    );
    this.generation++;
  }

  /** upload adds files, or those of a folder. They replace files of the same name, and an empty editor. */
  async upload(chosen: File[]): Promise<void> {
    const wanted = chosen.filter((file) => !/(^|\/)(\.git|node_modules)\//.test(file.webkitRelativePath));
    if (wanted.reduce((sum, file) => sum + file.size, 0) > maxUploadBytes) {
      throw new Error('These files have more than 6 MiB. Choose only those that describe the app, or use steppe apply.');
    }
    const added: UploadedFile[] = [];
    for (const file of wanted) {
      const [folder = '', ...rest] = file.webkitRelativePath.split('/');
      const bytes = new Uint8Array(await file.arrayBuffer());
      const Content = decode(bytes);
      const Name = rest.join('/') || file.name;
      added.push(Content === undefined ? { Name, Base64: base64(bytes) } : { Name, Content });
      this.set ||= folder.toLowerCase().replace(/[^a-z0-9_-]/g, '');
    }
    this.replace([
      ...this.files.filter((file) => file.Content !== '' && !added.some(({ Name }) => Name === file.Name)),
      ...added,
    ]);
  }

  request(): ApplyRequest | undefined {
    if (!this.files.some((file) => file.Base64 || file.Content?.trim())) {
      return undefined;
    }
    return { Files: this.files, Set: this.set.trim(), Vars: varsOf(this.vars), Prune: this.prune, Force: this.force };
  }
}

type Draft = CodeDraft | ImageDraft | FilesDraft;

/** Drafts has one draft for each form and app, so that nothing of one app's reaches another's. */
class Drafts {
  #all = new Map<string, Draft>();

  /** of returns the draft with a key, which begin makes if there is none. */
  of<T extends Draft>(key: unknown[], begin: () => T): T {
    const text = JSON.stringify(key);
    const draft = (this.#all.get(text) as T | undefined) ?? begin();
    this.#all.set(text, draft);
    return draft;
  }

  code(namespace: string, name: string, fromGit: boolean): CodeDraft {
    return this.of(['code', namespace, name], () => Object.assign(new CodeDraft(), { name, from: fromGit ? 'git' : 'folder' }));
  }

  image(image: string, ports: string): ImageDraft {
    return this.of(['image', image], () => Object.assign(new ImageDraft(), { image, ports }));
  }

  files(namespace: string, set: string): FilesDraft {
    return this.of(['files', set && namespace, set], () => Object.assign(new FilesDraft(), { set }));
  }

  forget(draft: Draft): void {
    this.#all.forEach((other, key) => other === draft && this.#all.delete(key));
  }
}

export const drafts = new Drafts();
