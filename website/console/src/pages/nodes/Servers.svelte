<script lang="ts">
  import { ApiError, get } from '../../api/client';
  import type { Autopilot, Member } from '../../api/nodes';
  import { count, none } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import JoinButton from './JoinButton.svelte';
  import Keys from './Keys.svelte';
  import Replication from './Replication.svelte';

  // An unhealthy cluster answers with status 429 and the usual body.
  async function load(address: string, signal: AbortSignal): Promise<Autopilot> {
    try {
      return await get<Autopilot>(address, { signal });
    } catch (error) {
      if (error instanceof ApiError && error.status === 429 && error.message.startsWith('{')) {
        return JSON.parse(error.message) as Autopilot;
      }
      throw error;
    }
  }

  const allowed = $derived(session.mayOn('Node', 'read'));
  const seesHealth = $derived(allowed && session.mayOn('Operator', 'read'));
  const members = query<{ ServerRegion: string; Members: Member[] | null }>(() => allowed && '/v1/agent/members', {
    topics: ['Node'],
  });
  const leader = query<string>(() => allowed && '/v1/status/leader', { topics: ['Node'] });
  const autopilot = query(() => seesHealth && '/v1/operator/autopilot/health', { topics: ['Node'], load });

  const rows = $derived((members.data?.Members ?? []).filter((member) => member.Tags.role === 'nomad')); // clients are members too
  const healthOf = (member: Member) =>
    autopilot.error ? undefined : autopilot.data?.Servers?.find((server) => server.ID === member.Tags.id);
  const nameOf = ({ Name, Tags }: Member) => (Tags.region === members.data?.ServerRegion ? Name.replace(/\.[^.]*$/, '') : Name);
  const versionOf = ({ Tags }: Member) => (Tags.on_trial ? `${Tags.build}, on trial` : Tags.build);
  const wordOf = (member: Member) =>
    member.Status !== 'alive' ? member.Status : healthOf(member)?.Healthy === false ? 'unhealthy' : 'alive';

  function roleOf(member: Member): string {
    if (!leader.error && leader.data?.replace(/[[\]]/g, '') === `${member.Tags.rpc_addr}:${member.Tags.port}`) {
      return 'Leader';
    }
    const health = healthOf(member);
    return health ? (health.Voter ? 'Voter' : 'No vote') : none;
  }
</script>

{#snippet name(member: Member)}
  <strong>{nameOf(member)}</strong> <span class="mono muted wide">{member.Addr}</span>
{/snippet}

{#snippet status(member: Member)}
  {const disk = $derived(healthOf(member)?.Disk)}
  <Status word={wordOf(member)} /> <span class="muted" title={disk}>{disk}</span>
{/snippet}

{#snippet since(member: Member)}<Time at={healthOf(member)?.StableSince} />{/snippet}

<Page title="Servers" lead="They keep the cluster’s state and decide what runs where. A majority of the voters must be up.">
  {#snippet actions()}<JoinButton role="server" />{/snippet}

  {#if seesHealth}
    <Loaded query={autopilot} what="the health of the servers">
      {#snippet children({ Healthy, FailureTolerance, Servers })}
        {const voters = $derived(Servers?.filter((server) => server.Voter).length ?? 0)}
        <Notice
          tone={!Healthy ? 'warn' : FailureTolerance > 0 ? 'good' : 'neutral'}
          title={FailureTolerance > 0
            ? `The cluster can lose ${count(FailureTolerance, 'server')} and go on`
            : 'The cluster cannot afford to lose a server'}
        >
          {Healthy ? 'All servers are healthy' : 'Not all servers are healthy'}, and {count(voters, 'has', 'have')} a vote.
          {#if voters < 3}With three, the cluster goes on when one fails.{/if}
        </Notice>
      {/snippet}
    </Loaded>
  {/if}

  {#if allowed}
    <Card flush>
      <Loaded query={members} what="the servers">
        <Table
          label="Servers"
          {rows}
          key={(member) => rows.indexOf(member)}
          sortBy="Name"
          columns={[
            { title: 'Name', value: nameOf, cell: name },
            { title: 'Status', value: wordOf, cell: status },
            { title: 'Role', value: roleOf, width: 100 },
            { title: 'Datacenter', value: (member) => member.Tags.dc, width: 120, muted: true, wide: true },
            { title: 'Version', value: versionOf, width: 160, muted: true, wide: true },
            { title: 'Health changed', cell: since, width: 140, right: true, muted: true, wide: true, hidden: !seesHealth },
          ]}
        />
      </Loaded>
    </Card>
  {:else}
    <Forbidden what="the servers" />
  {/if}

  <Replication />
  {#if session.management}<Keys />{/if}
</Page>
