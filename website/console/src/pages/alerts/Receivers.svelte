<script lang="ts">
  import { Send, Trash2 } from 'lucide';
  import type { Receiver } from '../../api/alerts';
  import { path, put, remove, url } from '../../api/client';
  import { duration, sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Status from '../../ui/Status.svelte';
  import AddReceiver from './AddReceiver.svelte';

  const receivers = query<Receiver[] | null>(() => '/v1/alerts/receivers');
  const mayWrite = $derived(session.mayOn('Operator', 'write'));

  function gets({ Kind, Interval, Severity, Namespaces, To }: Receiver): string {
    if (Interval) {
      return `A heartbeat every ${duration(Interval)}`;
    }
    const which = `${Severity === 'critical' ? 'Critical' : 'All'} alerts${Namespaces ? ` of ${Namespaces.join(', ')}` : ''}`;
    return `${which}, by ${Kind}${To ? ` to ${To.join(', ')}` : ''}`;
  }

  async function test({ Name }: Receiver): Promise<string> {
    const [result] = await put<{ Error?: string }[]>(url('/v1/alerts/test', { receiver: Name }));
    if (result?.Error) {
      throw new Error(`The test did not reach ${Name}: ${result.Error}`);
    }
    return `${Name} has accepted the test.`;
  }

  async function drop({ Name }: Receiver): Promise<string> {
    await remove(path`/v1/alerts/receiver/${Name}`);
    return `${Name} is removed.`;
  }
</script>

<Card title="Receivers" flush>
  {#snippet actions()}
    {#if mayWrite}<AddReceiver />{/if}
  {/snippet}
  <Loaded query={receivers} what="the receivers">
    {#if receivers.data?.length}
      <ul class="list">
        {#each receivers.data as receiver (receiver.Name)}
          <li class="row">
            <div class="grow">
              <strong>{receiver.Name}</strong>
              {#if receiver.Problem}<Status word="failing" />{/if}
              <p class="muted">{gets(receiver)}</p>
              {#if receiver.Problem}<p class="bad toned">{sentence(receiver.Problem)}</p>{/if}
            </div>
            {#if mayWrite}
              <Action label="Test" small run={() => test(receiver)} />
              <Action
                label="Remove {receiver.Name}"
                icon={Trash2}
                kind="danger"
                small
                iconOnly
                confirm="Remove"
                run={() => drop(receiver)}
              >
                <p>It is no longer told about alerts, and its address and secret are forgotten.</p>
              </Action>
            {/if}
          </li>
        {/each}
      </ul>
    {:else}
      <Empty icon={Send} title="Nobody is told about alerts">
        <p>A receiver sends them to a chat such as Slack, Teams or Telegram, to PagerDuty, an e-mail address or a webhook.</p>
      </Empty>
    {/if}
  </Loaded>
</Card>
