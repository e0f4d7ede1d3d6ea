<!-- @component Deploys source code from a folder or a repository. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { ApplyResult } from '../../api/apply';
  import type { Release } from '../../api/apps';
  import type { Connected } from '../../api/builds';
  import { path, put, url } from '../../api/client';
  import { readable } from '../../lib/format';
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
  import { drafts, hostsOf, listOf, varsOf } from '../run/draft.svelte';
  import BuildList from './BuildList.svelte';
  import { deployFolder, problemsOf, usualPreviews } from './deploy';

  let { namespace }: { namespace: string } = $props();
  const form = untrack(() => drafts.code(namespace, router.param('name'), router.param('from') === 'git'));
  const { git } = form;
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
  const settings = $derived({ Domains: hostsOf(form.domains), Databases: listOf(form.database) });
  const releases = query<Release[]>(() => result?.Release && url(path`/v1/app/${result.Set}/releases`, { namespace }), {
    busy: (all) => all.some(isActive),
  });
  const release = $derived(releases.data?.find((each) => each.Number === result?.Release?.Number) ?? result?.Release);

  async function upload(signal: AbortSignal): Promise<undefined> {
    result = undefined;
    result = await deployFolder({ Name: name, Namespace: namespace }, folder, {
      ...settings,
      Vars: varsOf(form.vars),
      noBackup,
      signal,
    });
    noBackup = false;
    drafts.forget(form);
  }

  async function connect(): Promise<undefined> {
    const request = {
      ...git,
      ...settings,
      Env: varsOf(form.vars),
      MaxPreviews: form.previews && git.Watch ? usualPreviews : undefined,
    };
    hook = await put<Connected>(url(path`/v1/app/${name}/git`, { namespace }), request);
    drafts.forget(form);
    if (!git.Watch) {
      router.go(links.app(namespace, name));
    }
  }
</script>

<div class="columns">
  <Card title="Your code">
    {#snippet actions()}
      <Action label="Deploy" kind="primary" disabled={!origin || !name} attended={isFolder} run={isFolder ? upload : connect} />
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
      <Field label="Name" hint="An app of this name is updated, and keeps its settings.">
        <input placeholder={name} bind:value={form.name} />
      </Field>
      <Field label="Variables" hint="One name=value on each line, without quotes. Those that look secret are encrypted.">
        <textarea rows="2" spellcheck="false" bind:value={form.vars}></textarea>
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
    {#each problemsOf(result) as problem, i (i)}<Notice tone="bad" alert>{problem}</Notice>{/each}
    <ReleaseNews {release} {namespace} />
    {#if result?.Applied && (!release || release.Status === 'live')}
      <Notice tone="good" title={release ? `v${release.Number} is live` : 'There is no new release'}>
        <a href={links.app(namespace, result.Set)}>Go to {result.Set}</a>
      </Notice>
    {/if}
    {#if result?.Warnings}<Code text={result.Warnings.map(({ Message }) => readable(Message)).join('\n')} />{/if}
    <BuildList {namespace} most={5} />
  </div>
</div>

{#if hook}
  <Secret
    title="The secret of the webhook"
    text={hook.HookSecret}
    hint="Steppe polls the repository. For instant releases, also give it a webhook with this secret, to {hook.HookPath} on any agent."
    onclose={() => router.go(links.app(namespace, name))}
  />
{/if}
