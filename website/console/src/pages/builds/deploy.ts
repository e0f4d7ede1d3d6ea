// Deploying a folder or a branch.
import type { ApplyResult, UploadedFile } from '../../api/apply';
import { appURL, type AppName } from '../../api/apps';
import { put, url } from '../../api/client';
import { base64 } from '../../lib/base64';
import { maxUploadBytes } from '../run/draft.svelte';

export const usualPreviews = 5;
const maxFiles = 500;

interface Options {
  Vars?: Record<string, string>;
  Domains?: string[];
  Databases?: string[];
  noBackup: boolean;
  noWatch?: boolean;
  signal: AbortSignal;
}

async function read(file: File): Promise<UploadedFile> {
  const bytes = new Uint8Array(await file.arrayBuffer());
  // A browser does not tell a file's mode.
  const Executable = String.fromCharCode(...bytes.slice(0, 2)) === '#!';
  return { Name: file.webkitRelativePath.replace(/^.*?\//, ''), Base64: base64(bytes), Executable };
}

/** deployFolder returns once the code is built and its release has begun. */
export async function deployFolder(app: AppName, folder: FileList | undefined, options: Options): Promise<ApplyResult> {
  const { Vars, Domains, Databases, ...headers } = options;
  const files = [...(folder ?? [])].filter(
    (file) => !/\/(\.git|node_modules|\.?venv|__pycache__)\//.test(file.webkitRelativePath),
  );
  if (files.length > maxFiles || files.reduce((sum, file) => sum + file.size, 0) > maxUploadBytes) {
    throw new Error(`This folder has more than ${maxFiles} files or 6 MiB. Deploy its repository, or use steppe deploy.`);
  }
  const body = { Files: await Promise.all(files.map(read)), Set: app.Name, Vars, Deploy: { Domains, Databases } };
  return put<ApplyResult>(url('/v1/apply', { namespace: app.Namespace }), body, { ...headers, changes: true });
}

export function problemsOf(result: ApplyResult | undefined): string[] {
  return (result?.Problems ?? []).map(({ File, Line, Message }) => (File ? `${File}:${Line}: ${Message}` : Message));
}

/** deployBranch takes the name of a preview's branch, or none for the app's own. */
export async function deployBranch(app: AppName, branch: string): Promise<string> {
  await put(appURL(app, 'git/sync', { branch }));
  return `The newest commit of ${branch || app.Name} is being deployed.`;
}
