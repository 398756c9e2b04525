package io.github.conchlock.conch;

import io.github.conchlock.conch.internal.api.Code;
import io.github.conchlock.conch.internal.api.Request;
import io.github.conchlock.conch.internal.api.Response;
import io.github.conchlock.conch.internal.api.ShowElectionRequest;
import io.github.conchlock.conch.internal.api.TransferRequest;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** The lease of an election's leader. Closing it resigns. */
public final class Leadership extends Lease {
  Leadership(Claim claim) {
    super(claim);
  }

  /** Returns the number of leaders that the election has had, including this one. */
  public long term() {
    return claim.grant.term();
  }

  /** Returns the waiting candidates, next first, and at most 1,000. */
  public List<Candidate> candidates() throws InterruptedException {
    Response response = claim.core.read(Request.newBuilder().setShowElection(ShowElectionRequest.newBuilder().setName(name())));
    return response.getShowElection().getElection().getCandidatesList().stream()
        .map(next -> new Candidate(next.getSession(), next.getValue().toStringUtf8(), next.getPriority(), next.getLabelsMap()))
        .toList();
  }

  /**
   * Passes the leadership to a waiting candidate, and closes this lease. Stop the leader's work first. The call ignores interrupts, and
   * lasts at most until the lease is lost.
   *
   * @throws ConchException with the code NOT_FOUND if the candidate is not waiting; the caller then remains the leader
   */
  public void transfer(Candidate to) {
    TransferRequest.Builder transfer = TransferRequest.newBuilder().setSession(session()).setName(name()).setToken(token());
    transfer.setTo(to.session());
    CompletableFuture<Response> response;
    synchronized (claim.core) {
      check();
      claim.transferring = true;
      response = write(sequence -> Request.newBuilder().setTransfer(transfer.setSequence(sequence).setAcked(claim.session.acked())));
    }
    try {
      Futures.join(response);
    } catch (ConchException e) {
      if (!e.is(Code.CLAIM_TRANSFERRED)) { // The event can arrive before the response.
        synchronized (claim.core) {
          claim.transferring = false;
          check();
        }
        throw e;
      }
    }
    synchronized (claim.core) {
      claim.needsRelease = false;
    }
    releaseQuietly();
  }
}
