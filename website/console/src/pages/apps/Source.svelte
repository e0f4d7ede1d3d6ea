<!-- @component Where an app comes from, with the log of its last build. -->
<script lang="ts">
  import { Rocket } from 'lucide';
  import { appURL, type AppStatus } from '../../api/apps';
  import { isAtWork } from '../../api/builds';
  import { remove } from '../../api/client';
  import { duration, readable, sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import FoldedLog from '../instances/FoldedLog.svelte';

  let { status }: { status: AppStatus } = $props();
  const { Name, Namespace: namespace, Repository, Build, Live } = $derived(status);
  const branch = $derived(Repository?.Main);
  const may = $derived(session.may(namespace, 'submit-job'));

  async function disconnect(): Promise<string> {
    const message = `${Name} no longer has a repository.`;
    await remove(appURL(status, 'git'));
    return message;
  }
</script>

{#snippet commit()}
  {#if branch}
    <span class="mono">{branch.Commit.slice(0, 7)}</span>
    <Status word={branch.Status || 'waiting'} tone={isAtWork(branch) ? 'busy' : undefined} />
    {#if branch.Status !== 'failed'}<span class="muted">{sentence(readable(branch.Reason))}</span>{/if}
  {/if}
{/snippet}

{#snippet build()}
  {#if Build}
    <Status word={Build.Status} tone={isAtWork(Build) ? 'busy' : undefined} />
    <Time at={Build.CreateTime} />{#if Build.EndTime}, in {duration(Build.EndTime - Build.CreateTime)}{/if}
    {#if Build.Status !== 'failed'}<span class="muted">{sentence(readable(Build.Reason))}</span>{/if}
  {/if}
{/snippet}

{#if !status.Kind && !Repository && !Build}
  <Card>
    <Empty icon={Rocket} title="It waits for its first deploy">
      <p>Its variables, domains, databases and settings take effect with that. Use the button above, or in your code's folder:</p>
      <Code text="steppe deploy -name {Name}{namespace === 'default' ? '' : ` -namespace ${namespace}`}" />
    </Empty>
  </Card>
{:else}
  <Card title="Source">
    {#snippet actions()}
      {#if may && Repository}
        <Action label="Disconnect" kind="danger" small title="Disconnect the repository?" run={disconnect}>
          <p>{Name} keeps running, and gets no further commits. Its previews are deleted with their data.</p>
        </Action>
      {:else if may && status.Kind === 'code' && !status.PreviewOf}
        <Button label="Connect a repository" small href={links.run({ from: 'git', namespace, name: Name })} />
      {/if}
    {/snippet}
    <Facts
      facts={[
        [Repository ? 'Repository' : 'Runs', status.Source],
        ['Directory', Repository?.Dir],
        ['Branch', branch?.Name && `${branch.Name}, deployed ${Repository?.Watch ? 'at every commit' : 'when you ask'}`],
        ['Newest commit', branch?.Commit && commit],
        ['Live commit', Live?.Commit !== branch?.Commit && Live?.Commit?.slice(0, 7)],
        ['Last build', Build && build],
        ['Live release', Live && `v${Live.Number}: ${readable(Live.Reason)}`, links.app(namespace, Name, 'releases')],
      ]}
    />
    {#if Repository?.Problem && Repository.DeployKey}
      <p>The repository must have this read-only deploy key:</p>
      <Code text={Repository.DeployKey} />
    {/if}
    {#if branch?.AllocID}
      <FoldedLog label="Build log" id={branch.AllocID} {namespace} task="git" />
    {:else if Build}
      <FoldedLog label="Build log" id={Build.AllocID} {namespace} task="build" />
    {/if}
  </Card>
{/if}
