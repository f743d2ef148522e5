//! Formulas for how fast gossip spreads an update: from theory, and from Serf's website. Times are in gossip intervals.

/// The parameters on which the speed of gossip depends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Push {
    /// Number of members.
    pub nodes: usize,
    /// Number of packets that each member that has the update sends per gossip interval.
    pub fanout: f64,
    /// Fraction of the packets that are lost.
    pub loss: f64,
    /// Fraction of the members that have failed, but to which others still send gossip.
    pub failed: f64,
    /// Latency of a packet, in gossip intervals.
    pub delay: f64,
}

impl Push {
    /// F in the formulas below: how many of the packets that a member sends per interval reach a live member, on
    /// average.
    fn force(&self) -> f64 {
        self.fanout * (1.0 - self.loss) * (1.0 - self.failed)
    }

    fn live(&self) -> f64 {
        (self.nodes as f64 * (1.0 - self.failed)).max(1.0)
    }

    /// The growth rate r per interval while few members have the update. It is the solution of r = F·e^(−rδ), where F
    /// is how many of the packets that a member sends per interval reach a live member, and δ is the latency. The
    /// formula assumes that members gossip at random moments, not in step.
    pub fn growth(&self) -> f64 {
        let force = self.force();
        // This is Newton's method for r·e^(rδ) = F. It starts above the solution. Since the left side is convex, no
        // step goes below the solution.
        let mut rate = force;
        for _ in 0..50 {
            let power = (rate * self.delay).exp();
            rate -= (rate * power - force) / (power * (1.0 + rate * self.delay));
        }
        rate
    }

    /// The time until half of the members have the update: ln n / r, for n live members and the growth rate r.
    pub fn half(&self) -> f64 {
        self.live().ln() / self.growth()
    }

    /// The mean time until all members have the update: ln n / r + (ln n + 0.577) / F + δ. Here n is the number of live
    /// members, r the growth rate, δ the latency, and 0.577 the Euler–Mascheroni constant. F is how many of the packets
    /// that a member sends per interval reach a live member.
    pub fn all(&self) -> f64 {
        let ln = self.live().ln();
        ln / self.growth() + (ln + EULER) / self.force() + self.delay
    }

    /// The fraction x of the members that have the update, at `steps` moments that are `every` gossip intervals apart.
    /// It follows the mean-field equation of unsynchronised push, x'(t) = F·x(t−δ)·(1−x(t)), with F and δ as in
    /// [`Push::growth`], and is shifted in time so that half of the members are reached at [`Push::half`].
    pub fn curve(&self, every: f64, steps: usize) -> Vec<f64> {
        let (force, fine) = (self.force(), 1e-3);
        let behind = (self.delay / fine).round() as usize;
        let mut known = vec![1.0 / self.live()];
        while known.len() < 100_000 && known.last().is_some_and(|part| *part < 1.0 - 1e-9) {
            let last = known[known.len() - 1];
            let then = known.len().checked_sub(1 + behind).map_or(known[0], |index| known[index]);
            known.push((last + fine * force * then * (1.0 - last)).min(1.0));
        }
        let half = known.iter().position(|part| *part >= 0.5).unwrap_or_default() as f64 * fine;
        let shift = half - self.half();
        let at = |time: f64| {
            let index = (time + shift) / fine;
            if index < 0.0 { 1.0 / self.live() } else { known.get(index as usize).copied().unwrap_or(1.0) }
        };
        (0..steps).map(|step| at(step as f64 * every)).collect()
    }

    /// The fraction of the members that have the update after `rounds` intervals, according to Serf's page about
    /// convergence: 1 / (1 + (n+1)·e^(−k·rounds)) for n members, with k = fanout/2·(1−loss)·(1−failed).
    pub fn serf_page(&self, rounds: f64) -> f64 {
        1.0 / (1.0 + (self.nodes as f64 + 1.0) * (-0.5 * self.force() * rounds).exp())
    }

    /// The time, in gossip intervals, at which the formula of [`Push::serf_page`] reaches the fraction `part`.
    pub fn serf_page_time(&self, part: f64) -> f64 {
        ((self.nodes as f64 + 1.0) * part / (1.0 - part)).ln() / (0.5 * self.force())
    }
}

/// The maximum bandwidth of gossip according to Serf's page about convergence, in kbit/s. The formula assumes that
/// every `interval` seconds, a member sends a full packet of 1400 bytes to each of `fanout` members, and receives as
/// many packets.
pub fn serf_page_kilobits(fanout: f64, interval: f64) -> f64 {
    1400.0 * fanout / interval * 2.0 * 8.0 / 1024.0
}

const EULER: f64 = 0.577;

#[cfg(test)]
mod tests {
    use super::*;

    fn push(nodes: usize, loss: f64) -> Push {
        Push { nodes, fanout: 3.0, loss, failed: 0.0, delay: 1.0 / 200.0 }
    }

    /// Checks the times that the formula on Serf's website gives. Each row has the number of members, the seconds until
    /// the formula reaches 50 %, 99 % and 99.99 % of them without loss, and the seconds until it reaches 99.99 % with
    /// 30 % loss. The gossip interval is 200 ms.
    #[test]
    fn serf_s_page() {
        #[rustfmt::skip]
        let table = [
            (30,     0.46, 1.07, 1.69, 2.41),
            (128,    0.65, 1.26, 1.88, 2.68),
            (1_000,  0.92, 1.53, 2.15, 3.07),
            (5_000,  1.14, 1.75, 2.36, 3.38),
            (10_000, 1.23, 1.84, 2.46, 3.51),
        ];
        for (nodes, half, most, nearly, lossy) in table {
            let seconds = |loss, part| push(nodes, loss).serf_page_time(part) * 0.2;
            for (expected, computed) in [
                (half, seconds(0.0, 0.5)),
                (most, seconds(0.0, 0.99)),
                (nearly, seconds(0.0, 0.9999)),
                (lossy, seconds(0.3, 0.9999)),
            ] {
                assert!((expected - computed).abs() < 0.0051, "{nodes}: {computed} for {expected}");
            }
            let again = push(nodes, 0.0).serf_page(push(nodes, 0.0).serf_page_time(0.99));
            assert!((again - 0.99).abs() < 1e-9);
        }
        assert_eq!((serf_page_kilobits(3.0, 0.2) * 10.0).round(), 3281.0);
    }

    /// Compares the formula of [`Push::all`] with a Monte Carlo simulation with a one-way latency of 1 ms. Each row has
    /// the number of members, the fraction of packets lost, and the mean time in milliseconds until all members have
    /// the update.
    #[test]
    fn the_closed_form_is_near_monte_carlo() {
        #[rustfmt::skip]
        let table = [
            (30,     0.0, 496.0),
            (128,    0.0, 708.0),
            (128,    0.3, 1000.0),
            (1_000,  0.0, 998.0),
            (1_000,  0.3, 1416.0),
            (5_000,  0.0, 1218.0),
            (5_000,  0.3, 1728.0),
            (10_000, 0.0, 1304.0),
            (10_000, 0.3, 1832.0),
        ];
        for (nodes, loss, all) in table {
            let computed = push(nodes, loss).all() * 200.0;
            assert!((computed / all - 1.0).abs() < 0.035, "{nodes} at {loss}: {computed} for {all}");
        }
    }

    #[test]
    fn the_growth_solves_its_equation() {
        for delay in [0.0, 0.005, 0.25, 2.0] {
            let push = Push { delay, ..push(1000, 0.1) };
            let rate = push.growth();
            assert!((rate - push.force() * (-rate * delay).exp()).abs() < 1e-9, "δ = {delay}: {rate}");
        }
    }

    #[test]
    fn the_curve_rises_through_its_half() {
        let push = push(1000, 0.0);
        let curve = push.curve(0.01, 1000);
        assert!(curve.is_sorted());
        let half = curve.iter().position(|part| *part >= 0.5).expect("half of the members are reached");
        assert!((half as f64 * 0.01 - push.half()).abs() < 0.02);
        assert!(*curve.last().expect("not empty") > 0.999_999);
    }
}
