<!-- @component The data that backups leave out, each with the way to include it. -->
<script lang="ts">
  import type { BackupStatus, Uncovered } from '../../api/backups';
  import { put, url } from '../../api/client';
  import { count, sentence, volumeName } from '../../lib/format';
  import { nodeRows } from '../../lib/lists';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';

  let { status }: { status: BackupStatus } = $props();
  const page = 10;
  let shown = $state(page);
  const all = $derived(status.Uncovered);

  // A path with a variable has to be written out by hand.
  const hasCommand = (data: Uncovered) => data.Remedy.startsWith('steppe ') && !data.Name.includes('${');

  function mayInclude(data: Uncovered): boolean {
    const isMade = data.Kind === 'excluded volume' || data.Kind === 'plugin volume';
    const mayChoosePath = isMade || session.may(data.Namespace, 'host-volume-register');
    return hasCommand(data) && mayChoosePath && session.may(data.Namespace, 'host-volume-create');
  }

  const nodes = nodeRows(() => all.some(mayInclude) && {});

  /** nodeOf is undefined unless the name is that of exactly one node. */
  function nodeOf({ NodeName }: Uncovered): string | undefined {
    const named = nodes.data?.filter((node) => node.Name === NodeName);
    return named?.length === 1 ? named[0]?.ID : undefined;
  }

  async function include(data: Uncovered): Promise<string> {
    const what = data.Kind === 'path' ? { Path: data.Name } : { Volume: data.Name };
    await put(url('/v1/backup/include', { namespace: data.Namespace }), { ...what, NodeID: nodeOf(data) });
    return `The next backup includes ${data.Name}.`;
  }
</script>

{#if all.length > 0}
  <Card title="Not covered" flush>
    {#snippet actions()}<Status word="{all.length} at risk" tone="warn" />{/snippet}
    <ul class="list" aria-label="Not covered">
      {#each all.slice(0, shown) as data (JSON.stringify(data))}
        <li class="row">
          <div class="text">
            <strong>{volumeName(data.Name)}</strong>
            <InNamespace namespace={data.Namespace} />
            <p class="muted small">{sentence(data.Kind)}{data.NodeName ? ` on ${data.NodeName}` : ''}</p>
          </div>
          {#if mayInclude(data) && nodeOf(data)}
            <Action label="Include" small run={() => include(data)} />
          {:else if hasCommand(data)}
            <Code text={data.Remedy} />
          {:else}
            <span class="muted">{data.Remedy.startsWith('steppe ') ? data.Remedy : sentence(data.Remedy)}</span>
          {/if}
        </li>
      {/each}
      {#if all.length > shown}
        <li><Button label="Show all {all.length}" small onclick={() => (shown = Infinity)} /></li>
      {/if}
    </ul>
  </Card>
{/if}
{#if status.Hidden}
  <Notice>This page leaves out {count(status.Hidden, 'volume or path', 'volumes or paths')} that your token may not see.</Notice>
{:else if all.length === 0}
  <Notice tone="good">Backups cover all data that Steppe knows of.</Notice>
{/if}

<style>
  .text {
    flex: 1 1 200px;
    min-width: 0;
  }
</style>
