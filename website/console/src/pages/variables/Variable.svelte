<script lang="ts">
  import { Eye, EyeOff, LockKeyhole, Trash2 } from 'lucide';
  import { ApiError, get, remove, url } from '../../api/client';
  import type { Variable } from '../../api/variables';
  import { printable } from '../../lib/bytes';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { router } from '../../lib/router.svelte';
  import type { Permissions } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import CopyButton from '../../ui/CopyButton.svelte';
  import Empty from '../../ui/Empty.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Time from '../../ui/Time.svelte';
  import { checked, routeOf } from './access';
  import EditVariable from './EditVariable.svelte';

  let { name, namespace }: { name: string; namespace: string } = $props();
  let revealed = $state(false);
  let deleting = $state<number>();

  // The list tells whether the variable exists without its values.
  async function load(address: string, signal: AbortSignal): Promise<{ may: string[]; stub?: Variable }> {
    const may = (await get<Permissions>(address, { signal })).Variable ?? [];
    if (may.length === 0) {
      throw new ApiError(403, 'None of its policies names this path.');
    }
    if (!may.includes('list')) {
      return { may };
    }
    const [stub] = await get<Variable[]>(url('/v1/vars', { namespace, prefix: name, per_page: 1 }), { signal });
    if (stub?.Path !== name) {
      throw new ApiError(404, `Namespace ${namespace} has no variable with this path.`);
    }
    return { may, stub };
  }

  const found = query(() => url('/v1/acl/permissions', { namespace, variable: name }), { topics: ['Variable'], load });
  const stub = $derived(found.data?.stub);
  const may = (capability: string) => found.data?.may.includes(capability) ?? false;
  const values = query<Variable>(() => revealed && may('read') && routeOf(name, { namespace }), { topics: ['Variable'] });

  async function destroy(): Promise<string> {
    const message = `${name} is deleted.`;
    await checked(
      remove(routeOf(name, { namespace, cas: deleting })),
      'It was not deleted, because it was changed or locked meanwhile.',
    );
    router.go('/ui/variables');
    return message;
  }
</script>

<Page title={name} trail={[{ label: 'Variables', href: '/ui/variables' }]}>
  {#snippet badges()}
    <InNamespace {namespace} />
    {#if stub?.Lock}<Status word="locked" plain />{/if}
  {/snippet}
  {#snippet details()}
    {#if stub}
      <span>Changed <Time at={stub.ModifyTime} /></span>
      <span>Created <Time at={stub.CreateTime} /></span>
    {/if}
  {/snippet}
  {#snippet actions()}
    {#if may('read') && may('write')}<EditVariable {name} {namespace} />{/if}
    {#if may('destroy')}
      <Action
        label="Delete"
        icon={Trash2}
        kind="danger"
        title="Delete {name}?"
        onopen={() => (deleting = stub?.ModifyIndex)}
        run={destroy}
      >
        <p>Its values go to the trash, still encrypted. Apps that need them cannot start until the variable is there again.</p>
      </Action>
    {/if}
  {/snippet}

  <Loaded query={found} what="this variable">
    <Card title="Items" flush>
      {#snippet actions()}
        {#if may('read')}
          <Button
            label={revealed ? 'Hide values' : 'Show values'}
            icon={revealed ? EyeOff : Eye}
            small
            onclick={() => (revealed = !revealed)}
          />
        {/if}
      {/snippet}
      {#if revealed && may('read')}
        <Loaded query={values} what="the values">
          <ul class="list">
            {#each Object.entries(values.data?.Items ?? {}) as [key, value] (key)}
              <li class="row">
                <strong class="mono">{printable(key)}</strong>
                <pre>{printable(value)}</pre>
                <CopyButton text={value} label="Copy {key}" />
              </li>
            {/each}
          </ul>
        </Loaded>
      {:else}
        <Empty icon={LockKeyhole} title={may('read') ? 'The values are hidden' : 'Your token may not read the values'}>
          <p>
            {may('read') ? 'They are not sent to this browser until you ask for them.' : ''}
            See <a href={links.manual('variables')}>how apps read them</a>.
          </p>
        </Empty>
      {/if}
    </Card>
  </Loaded>
</Page>

<style>
  strong {
    flex: 1 1 160px;
  }

  pre {
    flex: 4 1 220px;
    min-width: 0;
    white-space: pre-wrap;
  }
</style>
