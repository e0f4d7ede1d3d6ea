// What the records of backups mean, in the words of `steppe backup status`.
import type { Activity, BackupStatus, Restore, SavedVolume } from '../../api/backups';
import { bytes, dateOf, none, percent, sentence } from '../../lib/format';
import type { Tone } from '../../lib/tone';

export interface Standing {
  word: string;
  tone: Tone;
  detail: string;
}

/** stamp is a time by which people choose a backup, in the browser's zone. */
export function stamp(at: number): string {
  return dateOf(at)?.toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium', hourCycle: 'h23' }) ?? none;
}

/** pause is for how long a copy has paused the writers of its volume. */
export const pause = (nanoseconds: number | undefined) => (nanoseconds ? `${Math.ceil(nanoseconds / 1e6)} ms` : none);

export const isPending = (restore: Restore | undefined) => ['waiting', 'running', 'missing'].includes(restore?.Phase ?? '');
export const isWorking = ({ Progress, Restore }: SavedVolume) =>
  Boolean(Progress) || (isPending(Restore) && Restore?.Phase !== 'missing');

const isAskedFor = (activity: Activity | undefined) => activity !== undefined && activity.Requested > activity.Served;

/** follows is true for a standby cluster that has not been released. */
export const follows = ({ Config }: BackupStatus) => Boolean(Config?.Recovery?.Following && !Config.Recovery.ReleasedAt);

/** savesNothing is true while the schedule does not apply. */
export const savesNothing = (status: BackupStatus) => status.OnHold || Boolean(status.Config?.Settings.Disabled);
export const isSaving = (status: BackupStatus) => status.Saving || (isAskedFor(status.Config?.Saving) && !savesNothing(status));
export const isVerifying = (status: BackupStatus) => status.Verifying || isAskedFor(status.Config?.Verifying);

export function isBusy(status: BackupStatus): boolean {
  const resumes = status.OnHold && Boolean(status.Config?.Recovery?.ReleasedAt);
  return isSaving(status) || isVerifying(status) || resumes || status.Volumes.some(isWorking);
}

/** endedRestore describes a restore that has ended, which is news until the next backup. */
function endedRestore({ Restore, Points }: SavedVolume): Standing | undefined {
  if (!Restore?.Ended || Restore.Ended <= (Points?.[0]?.At ?? 0)) {
    return undefined;
  }
  if (Restore.Phase === 'failed') {
    return { word: 'restore failed', tone: 'bad', detail: sentence(Restore.Problem ?? '') };
  }
  if (Restore.Phase === 'skipped') {
    const data = Restore.Earlier ? `the backup of ${stamp(Restore.Earlier.At)}` : 'what its node had';
    return { word: 'not restored', tone: 'neutral', detail: `It was opened with ${data}.` };
  }
  const aside = Restore.SetAside ? ` The data that it replaced is in ${Restore.SetAside}.` : '';
  return { word: 'restored', tone: 'good', detail: `It got the backup of ${stamp(Restore.Point.At)}.${aside}` };
}

/** standingOf has no detail if there is nothing to tell. */
export function standingOf(volume: SavedVolume): Standing {
  const { Progress, Restore, Damage, Problem, Points, Warnings } = volume;
  if (Progress) {
    const { Doing, Done, Size } = Progress;
    const word = Size > 0 ? `${Doing} ${percent(Math.min(Done, Size), Size)}` : Doing;
    return { word, tone: 'busy', detail: Done > 0 ? `${bytes(Done)} so far.` : 'It has just begun.' };
  }
  if (Restore?.Phase === 'missing') {
    const cause = Restore.Job ? `The restore of ${Restore.Job} has failed` : 'It is in no backup';
    return { word: 'closed', tone: 'warn', detail: `${cause}, so its apps wait.` };
  }
  if (isPending(Restore)) {
    return {
      word: 'restoring',
      tone: Restore?.Problem ? 'warn' : 'busy',
      detail: sentence(Restore?.Problem ?? 'The restore is under way.'),
    };
  }
  if (Damage) {
    return { word: 'damaged', tone: 'bad', detail: sentence(Damage) };
  }
  const restore = endedRestore(volume);
  if (volume.Deleted) {
    return { word: 'deleted', tone: 'neutral', detail: '' };
  }
  if (Problem && restore?.tone !== 'bad') {
    return { word: 'not saved', tone: 'warn', detail: sentence(Problem) };
  }
  if (restore) {
    return restore;
  }
  if (!Points) {
    return { word: 'not saved yet', tone: 'neutral', detail: '' };
  }
  return Warnings
    ? { word: 'partly saved', tone: 'warn', detail: sentence(Warnings.join('; ')) }
    : { word: 'saved', tone: 'good', detail: '' };
}
