package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.AcquireResponse;
import io.github.conchlock.conch.internal.api.CampaignResponse;
import io.github.conchlock.conch.internal.api.ClaimState;
import java.util.List;
import java.util.Optional;

/**
 * The cluster's response to a granted Acquire or Campaign.
 *
 * @param atMostMillis what remained of the maximum hold time when the cluster responded
 * @param conflictToken the token of a leader with the lock's name, or of a lock with the election's name; 0 if there is none
 */
record Grant(long token, List<String> names, long term, Optional<Predecessor> predecessor, long atLeastMillis, long atMostMillis,
    long lockDelayMillis, long conflictToken) {

  /** Returns null while the claim is queued. */
  static Grant of(AcquireResponse response) {
    if (response.getState() != ClaimState.CLAIM_GRANTED) {
      return null;
    }
    return new Grant(response.getToken(), response.getNamesList(), 0, Predecessor.of(response.getPredecessor()), response.getAtLeastMs(),
        response.getAtMostMs(), 0, response.getConflictToken());
  }

  /** Returns null while the candidate is queued. */
  static Grant of(CampaignResponse response) {
    if (response.getState() != ClaimState.CLAIM_GRANTED) {
      return null;
    }
    return new Grant(response.getToken(), List.of(response.getName()), response.getTerm(), Predecessor.of(response.getPredecessor()),
        response.getAtLeastMs(), response.getAtMostMs(), response.getLockDelayMs(), response.getConflictToken());
  }
}
