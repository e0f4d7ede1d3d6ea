<!-- @component Deploys an app from where it came: its repository, a folder, its files or its image. -->
<script lang="ts">
  import { Rocket } from 'lucide';
  import type { AppStatus } from '../../api/apps';
  import { isAtWork } from '../../api/builds';
  import { links } from '../../lib/links';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Field from '../../ui/Field.svelte';
  import { deployBranch, deployFolder, problemsOf } from '../builds/deploy';
  import FoldedLog from '../instances/FoldedLog.svelte';
  import NoBackup from './NoBackup.svelte';
  import { change, mainOf, reported } from './app';

  let { status }: { status: AppStatus } = $props();
  let folder = $state<FileList>();
  let noBackup = $state(false);
  let noWatch = $state(false);
  const { Name, Namespace: namespace, Kind, Build, Repository } = $derived(status);
  const main = $derived(mainOf(status.Settings));
  const look = { label: 'Deploy again', icon: Rocket };

  function reset(): void {
    folder = undefined;
    noBackup = false;
    noWatch = false;
  }

  async function upload(signal: AbortSignal): Promise<string> {
    const result = await deployFolder(status, folder, { noBackup, noWatch, signal });
    if (!result.Applied) {
      throw new Error(problemsOf(result).join(' '));
    }
    const Warnings = (result.Warnings ?? []).flatMap(
      ({ Message }) => /^Warning: (?!\d+ warnings?:$)(?:\* )?(.+)/s.exec(Message)?.[1] ?? [],
    );
    return reported({ Release: result.Release ?? null, Notes: null, Warnings });
  }
</script>

{#if Repository}
  <Action {...look} opens="deploy" title="Deploy {Name} again?" confirm="Deploy" run={() => deployBranch(status, '')}>
    <p>This deploys the newest commit of {Repository.Main.Name || 'its repository'}, also after a failure or a rollback.</p>
  </Action>
{:else if !Kind}
  <Button label="Deploy your code" icon={Rocket} kind="primary" href={links.run({ namespace, name: Name })} />
{:else if Kind === 'code'}
  <Action {...look} opens="deploy" title="Deploy {Name} again" confirm="Deploy" onopen={reset} attended run={upload}>
    <Field label="Folder" hint="Its settings stay. Keep this page open until it is built.">
      <input type="file" webkitdirectory required bind:files={folder} />
    </Field>
    {#if main?.ReleaseCommand}<NoBackup bind:checked={noBackup} />{/if}
    {#if status.Newest?.Status === 'failed'}
      <Field label="Keep it even if it answers with server errors" inline><input type="checkbox" bind:checked={noWatch} /></Field>
    {/if}
    {#if Build && (isAtWork(Build) || Build.Status === 'failed')}
      <FoldedLog label="Build log" id={Build.AllocID} {namespace} task="build" />
    {/if}
  </Action>
{:else if Kind === 'files'}
  <Button {...look} href={links.run(Build ? { namespace, name: Name } : { from: 'files', namespace, project: Name })} />
{:else if main?.Main && main.Image && !main.Image.includes('@') && !status.Settings.Locked}
  <Action
    {...look}
    opens="deploy"
    title="Deploy {Name} again?"
    confirm="Deploy"
    run={() => change(status, { Image: main.Image })}
  >
    <p>This looks {main.Image} up again, and releases it if the tag has moved.</p>
  </Action>
{/if}
