<!-- @component Deploys source code from a folder or a repository. -->
<script lang="ts">
  import type { ApplyResult, UploadedFile } from '../../api/apply';
  import type { Release } from '../../api/apps';
  import type { Connected } from '../../api/builds';
  import { path, put, url } from '../../api/client';
  import { base64 } from '../../lib/base64';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Secret from '../../ui/Secret.svelte';
  import NoBackup from '../apps/NoBackup.svelte';
  import ReleaseNews from '../apps/ReleaseNews.svelte';
  import { isActive } from '../apps/app';
  import { listOf, maxUploadBytes, varsOf } from '../run/draft.svelte';
  import BuildList from './BuildList.svelte';

  let { namespace }: { namespace: string } = $props();
  const maxFiles = 500;
  const usualPreviews = 5;
  const form = $state({ from: 'folder', name: '', domains: '', database: '', vars: '', previews: false });
  const git = $state({ Repository: '', Branch: '', Dir: '', Token: '', Watch: true });
  let noBackup = $state(false);
  let folder = $state<FileList>();
  let result = $state.raw<ApplyResult>();
  let hook = $state.raw<Connected>();

  const isFolder = $derived(form.from === 'folder');
  const origin = $derived(
    isFolder ? folder?.[0]?.webkitRelativePath.split('/')[0] : /([^/:]+?)(\.git)?\/*$/.exec(git.Repository.trim())?.[1],
  );
  const name = $derived(
    form.name.trim() ||
      (origin
        ?.toLowerCase()
        .match(/[a-z0-9]+/g)
        ?.join('-') ??
        ''),
  );
  const settings = $derived({ Domains: listOf(form.domains), Databases: listOf(form.database) });
  const releases = query<Release[]>(() => result?.Release && url(path`/v1/app/${result.Set}/releases`, { namespace }), {
    busy: (all) => all.some(isActive),
  });
  const release = $derived(releases.data?.find((each) => each.Number === result?.Release?.Number) ?? result?.Release);

  async function read(file: File): Promise<UploadedFile> {
    const bytes = new Uint8Array(await file.arrayBuffer());
    // A browser does not tell a file's mode.
    const Executable = String.fromCharCode(...bytes.slice(0, 2)) === '#!';
    return { Name: file.webkitRelativePath.replace(/^.*?\//, ''), Base64: base64(bytes), Executable };
  }

  async function upload(): Promise<undefined> {
    const files = [...(folder ?? [])].filter(
      (file) => !/\/(\.git|node_modules|\.?venv|__pycache__)\//.test(file.webkitRelativePath),
    );
    if (files.length > maxFiles || files.reduce((sum, file) => sum + file.size, 0) > maxUploadBytes) {
      throw new Error(`This folder has more than ${maxFiles} files or 6 MiB. Deploy its repository, or use steppe deploy.`);
    }
    result = undefined;
    const Files = await Promise.all(files.map(read));
    result = await put<ApplyResult>(
      url('/v1/apply', { namespace }),
      {
        Files,
        Set: name,
        Vars: varsOf(form.vars),
        Deploy: settings,
      },
      { noBackup },
    );
    noBackup = false;
  }

  async function connect(): Promise<undefined> {
    const request = { ...git, ...settings, MaxPreviews: form.previews && git.Watch ? usualPreviews : undefined };
    hook = await put<Connected>(url(path`/v1/app/${name}/git`, { namespace }), request);
    if (!git.Watch) {
      router.go('/ui/builds');
    }
  }
</script>

<div class="columns">
  <Card title="Your code">
    {#snippet actions()}
      <Action label="Deploy" kind="primary" disabled={!origin || !name} run={isFolder ? upload : connect} />
    {/snippet}
    <div class="stack">
      <div class="row">
        <Field label="A folder" inline><input type="radio" name="from" value="folder" bind:group={form.from} /></Field>
        <Field label="A git repository" inline><input type="radio" name="from" value="git" bind:group={form.from} /></Field>
      </div>
      {#if isFolder}
        <Field label="Folder" hint="With or without a Dockerfile. Keep this page open until it is built.">
          <input type="file" webkitdirectory bind:files={folder} />
        </Field>
        <Field label="Variables" hint="One name=value on each line. Those that look secret are encrypted.">
          <textarea rows="2" spellcheck="false" bind:value={form.vars}></textarea>
        </Field>
        <NoBackup bind:checked={noBackup} />
      {:else}
        <Field label="Repository"><input placeholder="git@github.com:acme/shop.git" bind:value={git.Repository} /></Field>
        <Field label="Branch"><input placeholder="the repository's default" bind:value={git.Branch} /></Field>
        <Field label="Directory"><input placeholder="the top" bind:value={git.Dir} /></Field>
        <Field label="Access token" hint="Only for a private https address. For SSH, you get a deploy key.">
          <input type="password" autocomplete="new-password" bind:value={git.Token} />
        </Field>
        <Field label="Deploy every new commit" inline><input type="checkbox" bind:checked={git.Watch} /></Field>
        {#if session.management && git.Watch}
          <Field label="Give each branch a preview" hint="Whoever can push a branch can then run code here." inline>
            <input type="checkbox" bind:checked={form.previews} />
          </Field>
        {/if}
      {/if}
      <Field label="Name" hint="An application of this name is updated.">
        <input placeholder={name} bind:value={form.name} />
      </Field>
      <Field label="Domain"><input placeholder="shop.example.com" bind:value={form.domains} /></Field>
      <Field label="Database">
        <select bind:value={form.database}>
          <option value="">No new one</option>
          {#each ['postgres', 'mariadb', 'valkey'] as engine (engine)}<option>{engine}</option>{/each}
        </select>
      </Field>
    </div>
  </Card>
  <div class="stack">
    {#each result?.Problems ?? [] as { File, Line, Message }, i (i)}
      <Notice tone="bad" alert>{File && `${File}:${Line}: `}{Message}</Notice>
    {/each}
    <ReleaseNews {release} {namespace} />
    {#if result?.Applied && (!release || release.Status === 'live')}
      <Notice tone="good" title={release ? `v${release.Number} is live` : 'There is no new release'}>
        <a href={links.project(namespace, result.Set)}>Go to {result.Set}</a>
      </Notice>
    {/if}
    {#if result?.Warnings}<Code text={result.Warnings.map(({ Message }) => Message).join('\n')} />{/if}
    <BuildList {namespace} most={5} />
  </div>
</div>

{#if hook}
  <Secret
    title="The secret of the webhook"
    text={hook.HookSecret}
    hint="Steppe polls the repository. For instant releases, also give it a webhook with this secret, to {hook.HookPath} on any agent."
    onclose={() => router.go('/ui/builds')}
  />
{/if}
