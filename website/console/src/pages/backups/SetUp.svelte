<!-- @component Turns backups on. -->
<script lang="ts">
  import { Archive } from 'lucide';
  import { put } from '../../api/client';
  import { backupKey } from '../../lib/backupkey.svelte';
  import { sentence } from '../../lib/format';
  import { toasts } from '../../lib/toasts.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';

  const blank = () => ({ Address: '', Machine: '', Endpoint: '', Region: '', AccessKeyID: '', SecretAccessKey: '' });
  let form = $state(blank());
  let inBucket = $state(true);
  const plain = { spellcheck: false, autocapitalize: 'off', autocomplete: 'off' } as const;

  async function setUp(): Promise<undefined> {
    const {
      Address = '',
      Machine,
      ...Access
    } = Object.fromEntries(Object.entries(form).map(([name, value]) => [name, value.trim()]));
    const body = inBucket ? { Address: Address.includes('://') ? Address : `s3://${Address}`, Access } : { Address, Machine };
    const result = await put<{ Key: string; Warnings?: string[] }>('/v1/backup/init', body);
    backupKey.text = result.Key;
    result.Warnings?.forEach((warning) => toasts.warn(sentence(warning)));
  }
</script>

<Action
  label="Turn on backups"
  icon={Archive}
  kind="primary"
  opens="backups"
  confirm="Turn on"
  onclose={() => (form = blank())}
  run={setUp}
>
  <Field label="Keep them in">
    <select bind:value={inBucket}>
      <option value={true}>A bucket (S3 or compatible)</option>
      <option value={false}>A directory on a machine</option>
    </select>
  </Field>
  {#if inBucket}
    <Field label="Bucket"><input required placeholder="s3://backups/production" {...plain} bind:value={form.Address} /></Field>
    <Field label="Endpoint"><input placeholder="That of Amazon S3" {...plain} bind:value={form.Endpoint} /></Field>
    <Field label="Region"><input placeholder="That of the bucket" {...plain} bind:value={form.Region} /></Field>
    <Field label="Access key ID"><input {...plain} bind:value={form.AccessKeyID} /></Field>
    <Field label="Secret access key">
      <input type="password" autocomplete="new-password" bind:value={form.SecretAccessKey} />
    </Field>
  {:else}
    <Field label="Directory" hint="Choose another disk or a network share, or the backups are lost with the data.">
      <input required placeholder="/mnt/backups" {...plain} bind:value={form.Address} />
    </Field>
    <Field label="Machine"><input placeholder="The one that serves this console" {...plain} bind:value={form.Machine} /></Field>
  {/if}
</Action>
